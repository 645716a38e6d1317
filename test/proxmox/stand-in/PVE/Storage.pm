package PVE::Storage;

# Debian has no Proxmox. This stand-in loads END's plugin, and calls it with the arguments, the lock
# and the alarm that Proxmox VE 9 uses. Unlike there, a tainted result is an error, and a call waits
# longer than 10 s for the lock: tests report such times, and do not fail by them.

use v5.36;
use Fcntl qw(LOCK_EX);
use Scalar::Util qw(tainted);

use PVE::Cluster;
use PVE::Storage::Custom::EndiskPlugin;

sub APIVER { 15 }

our $plugin = 'PVE::Storage::Custom::EndiskPlugin';
($PVE::Storage::Custom::EndiskPlugin::socket_path) = $ENV{PVE_SOCKET} =~ /(.*)/ if $ENV{PVE_SOCKET};
($PVE::Storage::Custom::EndiskPlugin::link_folder) = $ENV{PVE_LINKS} =~ /(.*)/ if $ENV{PVE_LINKS};
$PVE::Storage::Custom::EndiskPlugin::token_folder = "$PVE::Cluster::folder/priv/storage";
$PVE::Storage::Custom::EndiskPlugin::nodes_folder = "$PVE::Cluster::folder/nodes";
die "run this with perl -T\n" if !${^TAINT};
die "the plugin has another API version\n" if $plugin->api != APIVER;
die "a property may collide\n" if grep { !/^endisk-/ } keys $plugin->properties->%*;

my %settings_first = map { ($_ => 1) } qw(
    clone_image rename_volume volume_size_info volume_resize qemu_blockdev_options
    volume_snapshot volume_snapshot_rollback volume_snapshot_delete volume_rollback_is_possible
    volume_import volume_import_formats volume_export volume_export_formats
);
my %locked = map { ($_ => 1) } qw(alloc_image free_image clone_image create_base rename_volume);

# The storages' settings, by their names.
sub read_config () {
    my %sections = PVE::Cluster::file_text('storage.cfg') =~ /^endisk: (\S+)\n((?:\t.*\n)*)/mg;
    return { map { ($_ => { $sections{$_} =~ /\t(\S+) (.*)/g }) } keys %sections };
}

sub write_config ($config) {
    open(my $file, '>', "$PVE::Cluster::folder/storage.cfg") or die "storage.cfg: $!\n";
    while (my ($id, $cfg) = each %$config) {
        print $file "endisk: $id\n", map({ "\t$_ $cfg->{$_}\n" } sort keys %$cfg), "\n";
    }
}

# Calls a method in list context. The arguments are those besides the storage's name and settings.
sub invoke ($method, $id, @given) {
    my $cfg = read_config()->{$id} // die "there is no storage $id\n";
    $plugin->activate_storage($id, $cfg, {});
    my @args =
          $method =~ /^(?:path|volume_has_feature)$/ ? ($cfg, shift @given, $id, @given)
        : $method eq 'parse_volname' ? @given
        : $settings_first{$method} ? ($cfg, $id, @given)
        : ($id, $cfg, @given);
    local $SIG{ALRM} = sub { die "the lock was held for 60 s\n" };
    my $lock = $locked{$method} && take_lock($id);
    my @results = $plugin->$method(@args);
    die "the plugin has cancelled the alarm\n" if $lock && !alarm 0;
    die "$method has a tainted result\n" if is_tainted(\@results);
    return @results;
}

sub take_lock ($id) {
    open(my $lock, '>', "$PVE::Cluster::folder/$id.lock") or die "cannot lock: $!\n";
    flock($lock, LOCK_EX);
    alarm 60;
    return $lock;
}

sub is_tainted ($value) {
    return tainted($value) if !ref $value;
    return scalar grep { is_tainted($_) } ref $value eq 'HASH' ? values %$value : @$value;
}

1;
