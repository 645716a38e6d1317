#!/bin/sh -e
# The first process of a test node, in a container or a virtual machine. It does far less than
# systemd, which counts under emulation. The environment has NODE, its name, and NUMBER.
export PATH=/usr/sbin:/usr/bin
hostname "$NODE"
echo "127.0.0.1 localhost $NODE" >/etc/hosts
: >/etc/resolv.conf
echo "$NODE" | md5sum | cut -c-32 >/etc/machine-id
mount -t tmpfs tmpfs /run

if [ -x /usr/sbin/iscsid ]; then
  mount -t proc proc /proc
  mount -t sysfs sysfs /sys
  mountpoint -q /dev || mount -t devtmpfs devtmpfs /dev
  modprobe -a virtio_net veth overlay loop iscsi_tcp sd_mod dm_multipath dm_round_robin
  echo "InitiatorName=iqn.2026-11.example:$NODE" >/etc/iscsi/initiatorname.iscsi
  mkdir -p /run/lock /dev/shm
  /usr/lib/systemd/systemd-udevd --daemon
  iscsid --foreground >>/var/log/iscsid.log 2>&1 &
  multipathd -d >/var/log/multipathd.log 2>&1 &
fi
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount --make-rshared /

ip link set lo up
ip address add "10.0.0.$NUMBER/24" dev eth0
# The storage network.
ip address add "10.1.0.$NUMBER/24" dev eth0
ip link set eth0 up
ip route add default via 10.0.0.254
mkdir -p /etc/cni/net.d
cat >/etc/cni/net.d/pods.conf <<END
{ "cniVersion": "1.0.0", "name": "pods", "type": "ptp",
  "ipam": { "type": "host-local", "subnet": "10.244.$NUMBER.0/24", "routes": [{ "dst": "0.0.0.0/0" }] } }
END

# The test's shell. A connection sends a script as a line of base64, and then the script's input.
cat >/run/shell <<'END'
read -r script
sh -ec "$(echo "$script" | base64 -d)" 2>&1
echo "exit code $?"
END
socat -t 600 TCP-LISTEN:2222,fork,reuseaddr 'EXEC:sh /run/shell' &

containerd --log-level warn >/var/log/containerd.log 2>&1 &
until [ -S /run/containerd/containerd.sock ]; do sleep 0.5; done
# The kubelet ends if containerd is slow to answer at first, and relies on being started again.
until kubelet --config /etc/kubelet.json --kubeconfig /etc/kubeconfig --node-ip "10.0.0.$NUMBER" \
  --node-labels "role=${NODE%-*}" --housekeeping-interval 10m; do
  sleep 1
done >/var/log/kubelet.log 2>&1 &
wait
