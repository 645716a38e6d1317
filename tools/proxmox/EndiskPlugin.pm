# SPDX-License-Identifier: MIT OR Apache-2.0
package PVE::Storage::Custom::EndiskPlugin;

# END's storage plugin for Proxmox VE. It runs inside Proxmox's daemons, so it does little: it
# checks names, and passes each call to this node's agent as a line of JSON (see methods.ts).
#
# Those daemons run in taint mode, so every result passes a pattern. They use alarm() for their
# locks, so timeouts use select(). The order of the arguments is Proxmox's, and varies.

use v5.36;
use parent 'PVE::Storage::Plugin';

use Fcntl qw(O_RDONLY O_WRONLY SEEK_END SEEK_SET);
use File::Glob qw(bsd_glob);
use IO::Handle;
use IO::Select;
use JSON::PP;
use List::Util qw(any max min);
use Socket qw(AF_UNIX MSG_NOSIGNAL SOCK_NONBLOCK SOCK_STREAM pack_sockaddr_un);
use Time::HiRes qw(CLOCK_MONOTONIC clock_gettime);

use PVE::Cluster;
use PVE::INotify;

our $socket_path = '/run/endisk-proxmox/agent.sock';
our $token_folder = '/etc/pve/priv/storage';
our $nodes_folder = '/etc/pve/nodes';
our $link_folder = '/dev/endisk';
# Two calls under one lock of Proxmox share this deadline.
our $lock_deadline;

# Proxmox takes these types as shared, whatever becomes of a storage's configuration.
{ no warnings 'once'; push @PVE::Storage::Plugin::SHARED_STORAGE, type(); }

my $call_version = 1;
my $api_version_max = 15;
# An import leaves out each piece of this size that has only zeros.
my $piece_bytes = 65536;
my %seconds_max = (
    status => 1.5,
    pause => 2,
    list => 20,
    # Proxmox ends the holder of a storage's lock after 60 s.
    change => 45,
    # Before it frees a template, Proxmox lists the disks under the same lock.
    free => 35,
    # After a power failure, the bricks start together with the guests.
    device => 120,
);

my %settings = (
    copies => [integer => 'Copies of each new disk.'],
    code => [string => 'Erasure code for the cold data of each new disk, such as 4+2.'],
    compress => [boolean => 'Compress the cold data of each new disk.'],
    'device-class' => [string => 'Kind of disk that each new disk prefers: ssd, hdd or none.'],
    encrypt => [boolean => 'Encrypt each new disk.'],
    iops => [string => 'Limit on the IOPS of each new disk.'],
    bandwidth => [string => 'Limit on the bandwidth of each new disk, such as 200MiB.'],
    snapshots => [string => "END's snapshot schedule for each new disk."],
    backups => [string => "END's backup schedule for each new disk."],
);

sub api { min($api_version_max, PVE::Storage->APIVER) }

sub type { 'endisk' }

sub plugindata {
    my $content = [map { +{ images => 1, rootdir => 1 } } qw(allowed default)];
    return { content => $content, format => [{ raw => 1 }, 'raw'], 'sensitive-properties' => {} };
}

# Proxmox's daemons do not start if two plugins define the same property.
sub properties {
    my $schema_of = sub ($type, $text) { +{ type => $type, description => $text } };
    return { map { ("endisk-$_" => $schema_of->($settings{$_}->@*)) } keys %settings };
}

sub options {
    my @names = (qw(nodes disable content shared bwlimit), keys properties()->%*);
    return { map { ($_ => { optional => 1 }) } @names };
}

# Storages

sub on_add_hook ($class, $id, $cfg, @) {
    $cfg->{shared} //= 1;
    check_storage($id, $cfg);
    return;
}

sub on_update_hook ($class, $id, $update, @) {
    return $class->on_update_hook_full($id, { shared => 1 }, $update);
}

sub on_update_hook_full ($class, $id, $cfg, $update, $deleted = undef, @) {
    my %after = (%$cfg, %$update);
    my @deleted = @{ $deleted // [] };
    delete @after{@deleted};
    # It must be possible to disable a storage whose cluster is down.
    check_storage($id, \%after) if any { /^(?:endisk-|shared$)/ } keys %$update, @deleted;
    return;
}

sub check_storage ($id, $cfg) {
    die "$id: all nodes see the same disks, so 'shared' must be 1\n" if !$cfg->{shared};
    call($id, $cfg, 'check');
}

# The volumes stay. This needs no agent, so that a broken storage can be removed too.
sub on_delete_hook ($class, $id, $cfg, @) {
    my $path = "$token_folder/" . word($id) . '.endisk';
    unlink($path) or $!{ENOENT} or die "cannot delete $path: $!\n";
    return;
}

sub activate_storage { 1 }

sub status ($class, $id, $cfg, @) {
    my $space = call($id, $cfg, status => {}, $seconds_max{status});
    my ($free, $used) = map { number($_) } $space->@{qw(freeBytes usedBytes)};
    return ($free + $used, $free, $used, 1);
}

# Names

sub parse_volname ($class, $given, @) {
    my ($disk, $kind, $guest) = $given =~ /\A((vm|base)-([1-9]\d{0,8})-[\w.+-]{1,150})\z/a
        or die "'$given' is not the name of a disk: write vm-NUMBER- and up to 150 letters,"
        . " digits, '.', '_', '+' and '-'\n";
    return ('images', $disk, $guest, undef, undef, $kind eq 'base' ? 1 : 0, 'raw');
}

# Proxmox asks before the activation, and for cloud-init even before the disk exists.
sub path ($class, $cfg, $given, $id, $snapshot = undef, @) {
    my ($content, $disk, $guest) = $class->parse_volname($given);
    my $path = "$link_folder/" . word($id) . "/$disk" . ($snapshot ? '@' . word($snapshot) : '');
    return wantarray ? ($path, $guest, $content) : $path;
}

# The inherited method fails for an inactive disk, as in `qm showcmd`.
sub qemu_blockdev_options ($class, $cfg, $id, $disk, $machine = undef, $options = undef, @) {
    my $path = $class->path($cfg, $disk, $id, $options->{'snapshot-name'});
    return { driver => 'host_device', filename => $path };
}

sub volume_has_feature ($class, $cfg, $feature, $id, $disk, $snapshot = undef, @) {
    my %features = (
        disk => [qw(copy sparseinit snapshot template rename)],
        template => [qw(copy sparseinit clone)],
        snapshot => [qw(copy snapshot clone)],
    );
    my $kind = $snapshot ? 'snapshot' : ($class->parse_volname($disk))[5] ? 'template' : 'disk';
    return (any { $_ eq $feature } $features{$kind}->@*) ? 1 : undef;
}

# Disks

sub list_images ($class, $id, $cfg, $guest = undef, $volids = undef, @) {
    my $filter = $volids || !defined $guest ? {} : { guest => "$guest" };
    my %wanted = map { ($_ => 1) } @{ $volids // [] };
    my @images = map {
        my (undef, $disk, $vmid) = $class->parse_volname($_->{disk});
        my ($size, $used) = (number($_->{sizeBytes}), number($_->{usedBytes}));
        +{ volid => "$id:$disk", vmid => $vmid + 0, size => $size, used => $used, format => 'raw' };
    } call($id, $cfg, list => $filter, $seconds_max{list})->@*;
    return [grep { !$volids || $wanted{ $_->{volid} } } @images];
}

sub volume_size_info ($class, $cfg, $id, $disk, $timeout = undef, @) {
    my $shown = call($id, $cfg, show => { disk => $disk }, $timeout || $seconds_max{list});
    my $size = number($shown->{sizeBytes});
    return wantarray ? ($size, 'raw', number($shown->{usedBytes}), undef) : $size;
}

sub alloc_image ($class, $id, $cfg, $guest, $format, $name, $kib, @) {
    die "$id: END keeps disks in the format raw, not $format\n" if ($format // 'raw') ne 'raw';
    return $class->with_new_name($id, $cfg, $guest, $name, create => { sizeBytes => $kib * 1024 });
}

sub clone_image ($class, $cfg, $id, $disk, $guest, $snapshot = undef, @) {
    return $class->with_new_name($id, $cfg, $guest, undef, clone => subject($disk, $snapshot));
}

sub create_base ($class, $id, $cfg, $disk, @) {
    my ($guest, $is_template) = ($class->parse_volname($disk))[2, 5];
    die "$id: $disk is a template already\n" if $is_template;
    my $name = $disk =~ s/^vm/base/r;
    return $class->with_new_name($id, $cfg, $guest, $name, rename => subject($disk));
}

sub rename_volume ($class, $cfg, $id, $disk, $guest, $name = undef, @) {
    return "$id:" . $class->with_new_name($id, $cfg, $guest, $name, rename => subject($disk));
}

# Makes a call that gives a guest a disk, and returns that disk's name.
sub with_new_name ($class, $id, $cfg, $guest, $given, $method, $fields) {
    local $lock_deadline = now() + $seconds_max{change};
    $given ||= $class->find_free_diskname($id, $cfg, $guest, 'raw');
    my (undef, $name, $owner) = $class->parse_volname($given);
    die "$id: $name is no name for guest $guest; begin it with vm-$guest-\n" if $owner ne $guest;
    call($id, $cfg, $method => { %$fields, newDisk => $name });
    return $name;
}

# Proxmox would run a true result as code.
sub free_image ($class, $id, $cfg, $disk, @) {
    call($id, $cfg, free => subject($disk), $seconds_max{free});
    return undef;
}

sub volume_resize ($class, $cfg, $id, $disk, $bytes, $running = undef, $snapshot = undef, @) {
    die "$id: snapshot $snapshot cannot be resized; resize the disk\n" if $snapshot;
    my $fields = { subject($disk)->%*, sizeBytes => $bytes + 0 };
    return number(call($id, $cfg, resize => $fields, $seconds_max{device}));
}

sub activate_volume ($class, $id, $cfg, $disk, $snapshot = undef, @) {
    my $fields = { subject($disk, $snapshot)->%*, pid => $$ + 0 };
    call($id, $cfg, activate => $fields, $seconds_max{device});
    return 1;
}

sub deactivate_volume ($class, $id, $cfg, $disk, $snapshot = undef, @) {
    call($id, $cfg, deactivate => subject($disk, $snapshot), $seconds_max{device});
    return 1;
}

# Streams, by which Proxmox migrates disks that no running guest has open. "raw+size" is the size in
# bytes, as 64 bits in little-endian order, and then the data.

sub volume_import_formats ($class, $cfg, $id, $disk, $snapshot, $base, $with_snapshots, @) {
    return defined $base || $with_snapshots ? () : 'raw+size';
}

sub volume_export_formats ($class, @args) { $class->volume_import_formats(@args) }

sub volume_import ($class, $cfg, $id, $in, $given, $format, $snapshot, $base, $all, $may_rename, @) {
    check_stream($id, $format, $base, $all);
    my (undef, $disk, $guest) = $class->parse_volname($given);
    my $bytes = unpack('Q<', read_exactly($in, 8));
    $disk = undef if $may_rename && $class->list_images($id, $cfg, $guest, ["$id:$disk"])->@*;
    $disk = $class->with_new_name($id, $cfg, $guest, $disk, create => { sizeBytes => $bytes });
    my $is_complete = eval {
        my $out = $class->open_disk($id, $cfg, $disk, undef, O_WRONLY);
        copy_bytes($in, $out, $bytes, 'sparse');
        $out->sync && close($out) or die "cannot write to $disk: $!\n";
    };
    if (!$is_complete) {
        my $reason = $@;
        eval { $class->free_image($id, $cfg, $disk); 1 } or warn $@;
        die $reason;
    }
    $class->deactivate_volume($id, $cfg, $disk);
    return "$id:$disk";
}

# The disk stays active, as Proxmox expects: a guest may be using it.
sub volume_export ($class, $cfg, $id, $out, $disk, $format, $snapshot, $base, $all, @) {
    check_stream($id, $format, $base, $all);
    my $in = $class->open_disk($id, $cfg, $disk, $snapshot, O_RDONLY);
    my $bytes = sysseek($in, 0, SEEK_END);
    $bytes && sysseek($in, 0, SEEK_SET) or die "cannot measure $disk: $!\n";
    write_all($out, pack('Q<', $bytes));
    copy_bytes($in, $out, $bytes);
    return;
}

sub check_stream ($id, $format, $base, $with_snapshots) {
    die "$id: END's streams have the format raw+size, not $format\n" if $format ne 'raw+size';
    die "$id: END's streams have no snapshots\n" if defined $base || $with_snapshots;
}

sub open_disk ($class, $id, $cfg, $disk, $snapshot, $mode) {
    $class->activate_volume($id, $cfg, $disk, $snapshot);
    my $path = $class->path($cfg, $disk, $id, $snapshot);
    sysopen(my $device, $path, $mode) or die "cannot open $path: $!\n";
    return $device;
}

sub copy_bytes ($in, $out, $bytes, $is_sparse = 0) {
    for (my $at = 0; $at < $bytes; $at += $piece_bytes) {
        my $piece = read_exactly($in, min($piece_bytes, $bytes - $at));
        if (!$is_sparse || $piece ne "\0" x length $piece) { write_all($out, $piece) }
        else { sysseek($out, $at + length $piece, SEEK_SET) or die "cannot seek: $!\n" }
    }
}

sub read_exactly ($in, $bytes) {
    my $data = '';
    while (length $data < $bytes) {
        my $count = sysread($in, $data, $bytes - length $data, length $data);
        die "cannot read: $!\n" if !defined $count;
        die "the stream has ended before the end of its disk\n" if $count == 0;
    }
    return $data;
}

sub write_all ($out, $data) {
    for (my $at = 0; $at < length $data;) {
        $at += syswrite($out, $data, length($data) - $at, $at) || die "cannot write: $!\n";
    }
}

# Snapshots

sub volume_snapshot ($class, $cfg, $id, $disk, $snapshot, @) {
    call($id, $cfg, snapshot => subject($disk, $snapshot));
    return undef;
}

# Proxmox asks this of every disk before it stops the guest and rolls the first one back.
sub volume_rollback_is_possible ($class, $cfg, $id, $disk, $snapshot, @) {
    call($id, $cfg, checkRollback => subject($disk, $snapshot));
    return 1;
}

sub volume_snapshot_rollback ($class, $cfg, $id, $disk, $snapshot, @) {
    call($id, $cfg, rollback => subject($disk, $snapshot), $seconds_max{device});
    return undef;
}

sub volume_snapshot_delete ($class, $cfg, $id, $disk, $snapshot, @) {
    call($id, $cfg, deleteSnapshot => subject($disk, $snapshot), $seconds_max{device});
    return undef;
}

# A container's backup mounts its snapshot without replaying the journal.
sub volume_snapshot_needs_fsfreeze { 1 }

# The agent

sub subject ($disk, $snapshot = undef) {
    return { disk => $disk, $snapshot ? (snapshot => "$snapshot") : () };
}

# Returns the agent's result, or dies. While the agent restarts or the cluster is unavailable, the
# call is repeated with the same id, by which the cluster knows what has been done already.
sub call ($id, $cfg, $method, $fields = {}, $seconds = $seconds_max{change}) {
    my $deadline = min(now() + $seconds, $lock_deadline // ());
    my %request = (%$fields, version => $call_version, method => $method, id => random_id());
    @request{qw(storage settings)} = ($id, settings_in($cfg));
    my $reason;
    for (my $pause = 0.1; ; $pause = min(2 * $pause, $seconds_max{pause})) {
        $request{nodes} = node_facts(\%request) if $request{disk};
        # The agent gives up a little earlier, so that its reason arrives.
        $request{timeoutMs} = int(900 * max(0, $deadline - now()));
        if (my $line = exchange(encode_json(\%request) . "\n", $deadline)) {
            my $reply = decode_json($line);
            warn "$id: " . printable($_) . "\n" for @{ $reply->{warnings} // [] };
            return $reply->{result} if !defined $reply->{error};
            my $text = printable($reply->{error});
            die "$id: $text\n" if !$reply->{isTransient} || $method eq 'status';
            # The last attempt mostly just runs out of time.
            $reason //= $text;
        }
        last if now() + $pause >= $deadline;
        Time::HiRes::sleep($pause);
    }
    $reason //= "END's agent does not answer; see `systemctl status endisk-proxmox`";
    die "$id: $reason\n";
}

# By these the agent decides which nodes it may fence (see fencing.ts). A call that has waited while
# this node was cut off must not take the disk from the guest's new node.
sub node_facts ($request) {
    my ($id, $disk, $method, $before) = $request->@{qw(storage disk method nodes)};
    my $guest = (__PACKAGE__->parse_volname($disk))[2];
    PVE::Cluster::cfs_update();
    my $members = PVE::Cluster::get_members() // {};
    my $guests = (PVE::Cluster::get_vmlist() // {})->{ids} // {};
    my $here = PVE::INotify::nodename();
    my @users = nodes_that_use("$id:$disk");
    my $owner = @users ? $users[0] : ($guests->{$guest} // {})->{node};
    # Guests on several nodes share the disk. Each may fence dead nodes, and none may take it away.
    $owner = $method eq 'activate' && (any { $_ eq $here } @users) ? $here : undef if @users > 1;
    my $has_quorum = PVE::Cluster::check_cfs_quorum(1) ? JSON::PP::true : JSON::PP::false;
    if ($before) {
        die "guest $guest has moved meanwhile\n" if ($before->{owner} // '') ne ($owner // '');
        die "this node has lost Proxmox's quorum\n" if $before->{hasQuorum} && !$has_quorum;
    }
    my @online = grep { $members->{$_}{online} } keys %$members;
    return { here => $here, owner => $owner, online => \@online, hasQuorum => $has_quorum };
}

# Any guest can be given any disk, so the number in a disk's name does not say where it is used.
sub nodes_that_use ($volume) {
    my %nodes;
    for my $path (bsd_glob("$nodes_folder/*/{qemu-server,lxc}/*.conf")) {
        open(my $file, '<', $path) or next;
        next if !any { /^(?!unused)\w+: *(?:.*[,=])?\Q$volume\E(?:,|$)/ } <$file>;
        $nodes{ (split m{/}, $path)[-3] } = 1;
    }
    return keys %nodes;
}

# Returns the reply's line, or nothing if the connection breaks or the time is up.
sub exchange ($request, $deadline) {
    socket(my $socket, AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0) or return;
    connect($socket, pack_sockaddr_un($socket_path)) or return;
    (send($socket, $request, MSG_NOSIGNAL) // 0) == length $request or return;
    my $line = '';
    while ((my $left = $deadline - now()) > 0) {
        next if !IO::Select->new($socket)->can_read($left);
        sysread($socket, $line, 65536, length $line) or return;
        return $line if $line =~ /\n\z/;
    }
    return;
}

sub settings_in ($cfg) {
    my %texts;
    for my $name (keys %settings) {
        my $value = $cfg->{"endisk-$name"} // next;
        my $key = $name =~ s/-(.)/\u$1/gr;
        $texts{$key} = $settings{$name}[0] ne 'boolean' ? "$value" : $value ? 'true' : 'false';
    }
    return \%texts;
}

# Forked workers share the state of rand().
sub random_id () {
    open(my $random, '<:raw', '/dev/urandom') or die "cannot open /dev/urandom: $!\n";
    sysread($random, my $bytes, 16);
    return unpack('H*', $bytes);
}

sub now () { clock_gettime(CLOCK_MONOTONIC) }

sub printable ($text) { join(' ', $text =~ /([ -~]+)/g) }

sub number ($text) {
    my ($digits) = $text =~ /\A(\d+)\z/a or die "END's agent gave '$text' as a number\n";
    return $digits + 0;
}

sub word ($text) {
    my ($word) = $text =~ /\A(\w[\w.-]*)\z/a
        or die "'$text' is not a name: write letters, digits, '.', '_' and '-'\n";
    return $word;
}

1;
