# The database of snapshots.sh: two files on two volumes.

# sql STATEMENTS: on both files.
sql() {
  sqlite3 -bail /mnt/first/file.db "attach '/mnt/second/file.db' as second; $1"
}

# open_copies FIRST SECOND KNOWN: opens the database on these devices, and checks that both files
# have the same transactions, at least KNOWN. They are mounted where the originals are, because a
# journal names the files of its transaction by their paths: run it in a mount namespace of its own.
open_copies() {
  mount -t ext4 "$1" /mnt/first && mount -t ext4 "$2" /mnt/second || return 1
  has_transactions "$3" && umount /mnt/first && umount /mnt/second
}

# has_transactions KNOWN: both files are whole, and have the same transactions, at least KNOWN.
has_transactions() {
  found=$(sql "
    pragma main.integrity_check; pragma second.integrity_check;
    select count(*), coalesce(max(n), 0) from main.t;
    select count(*), coalesce(max(n), 0) from second.t;")
  echo "$found"
  last=$(echo "$found" | sed -n '3s/|.*//p')
  [ "$found" = "$(printf 'ok\nok\n%s|%s\n%s|%s' "$last" "$last" "$last" "$last")" ] &&
    [ "$last" -ge "$1" ]
}
