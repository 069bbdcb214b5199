# backup.sh RELEASE KEEP: makes a backup, then deletes all but the newest KEEP backups of the release.
set -e
# The keys come from their Secret. With this file beside them, the backup records them as a broker's keys.
touch /data/meta
taskctl cluster backup "/backups/$1-$(date -u +%Y%m%dT%H%M%SZ)" --passphrase-file /passphrase/passphrase
complete=0
for folder in $(ls -dr "/backups/$1"-????????T??????Z); do
  if [ "$complete" -ge "$2" ]; then
    rm -r "$folder"
  elif [ -e "$folder/meta" ] && [ ! -e "$folder/incomplete-backup" ]; then
    complete=$((complete + 1))
  fi
done
