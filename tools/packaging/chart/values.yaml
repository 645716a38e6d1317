# An image below localhost must be imported on each node. `npm run image` builds it.
image:
  repository: localhost/endisk
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets for your registry.
  pullSecrets: []

# The provisioner of the StorageClasses. It cannot change while there are volumes.
driverName: csi.endisk.io
# The kubelet's --root-dir, such as /var/snap/microk8s/common/var/lib/kubelet.
kubeletDir: /var/lib/kubelet

# Labels for all objects of the chart, and labels and annotations for all its pods.
commonLabels: {}
podLabels: {}
podAnnotations: {}

bricks:
  # false: use the cluster outside that `cluster` names.
  enabled: true
  # One brick runs for each folder, on each selected node that is in no group. The folders must
  # exist on all of them. A new one must be empty, and its disk mounted.
  folders: []
  # The space that each brick offers, such as 500GiB. Empty: 80% of what is free at its first
  # start. Set it if folders share a file system.
  capacity: ""
  # Each brick's memory budget, such as 2GiB. Empty: half of resources.limits.memory if that is
  # set, else by the node's memory and the capacity.
  memory: ""
  # Selected nodes that differ. A node is in the group whose name is the value of its `groupLabel`.
  # A group may have its own folders, capacity, memory, resources and tolerations. Add or remove one
  # only while no node with bricks has its label, or all those nodes restart at once.
  #   - { name: large, folders: [/srv/disk1, /srv/disk2] }
  #   - { name: witness, witness: true }
  groups: []
  groupLabel: endisk.io/group
  # The label that names a node's failure domain. A node without it is a domain of its own.
  domainLabel: topology.kubernetes.io/zone
  # A storage network, such as 10.1.0.0/24: `peer` between bricks, and `portal` for iSCSI, which all
  # nodes with volumes must reach. Empty: the node's own address.
  subnets: { peer: "", portal: "" }
  # Ports of the first folder's brick, on the node's address. Each further one takes the next.
  ports: { portal: 3260, api: 3280, peer: 3320 }
  # Where each node keeps its bricks' keys, and records which folders have bricks, so that a disk
  # that is not mounted is not taken for a new one.
  # It must survive a reboot, and must not lie on one of those disks.
  stateDir: /var/lib/endisk
  # A Secret whose key master.key, 64 hex digits, encrypts the keys of volumes. Set it before the
  # first start, and keep a copy. Empty: each brick keeps a master key in stateDir.
  masterKeySecret: ""
  # A node can give itself any label but those that begin with node-restriction.kubernetes.io/.
  # Select by one of these, here and for the controller, unless you trust all nodes.
  nodeSelector: {}
  tolerations: []
  # Bricks are then evicted last, and stopped last when a node shuts down.
  priorityClassName: system-node-critical
  # For each brick. A CPU limit would delay the writes of all volumes.
  resources:
    requests: { cpu: 100m, memory: 384Mi }
  # Bricks run as root without capabilities, so root must own the folders and stateDir. Otherwise
  # add their owner as runAsUser. Under SELinux, add seLinuxOptions: { type: spc_t }.
  securityContext:
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities: { drop: [ALL] }
  # For the names of backup stores, receivers and other sites, which may be Services.
  dnsPolicy: ClusterFirstWithHostNet
  # Each option of `endisk brick` has a variable, such as ENDISK_BRICK_LOG_LEVEL.
  extraEnv: []
  # For example the folder of a backup repository.
  extraVolumes: []
  extraVolumeMounts: []

# An idle pod beside each node's bricks holds a drain until the data are safe without that node.
guard:
  enabled: true
  # true: volumes with one copy hold no drain. They pause at a reboot, and are lost with a node.
  allowOneCopy: false

# Fence a dead node, and move those of its pods whose volumes are all END's. For this, the controller
# may read and delete the pods of all namespaces.
failover:
  enabled: false
  # How long the node must have been unreachable. Kubernetes takes 50 s to notice that.
  after: 60s

# The Service NAME-dashboard has the dashboard and the API, by HTTPS on port 443.
service:
  type: ClusterIP
  annotations: {}

# The ingress controller must speak TLS 1.3 to the bricks, whose certificate is self-signed.
ingress:
  enabled: false
  host: ""
  className: ""
  # A Secret with the host's certificate. Empty: the ingress controller's default.
  tlsSecret: ""
  annotations:
    nginx.ingress.kubernetes.io/backend-protocol: HTTPS

# These two need the Prometheus Operator. Give them the labels that your Prometheus selects.
podMonitor:
  enabled: false
  labels: {}
  interval: 30s
  # A Secret whose key `token` is the API token of a viewer. Empty: no metrics of single volumes.
  tokenSecret: ""
prometheusRule:
  enabled: false
  labels: {}

# A cluster outside, with bricks.enabled=false.
cluster:
  # API addresses of its bricks, with commas between. Empty: the Secret's key `api`.
  api: ""
  # A Secret in this namespace, with the keys `token` (an operator of one project) and `ca.crt`.
  secretName: ""

controller:
  # One works, and another takes over if its node fails.
  replicas: 2
  # true if pods cannot reach the bricks' addresses.
  hostNetwork: false
  nodeSelector: {}
  tolerations: []
  priorityClassName: system-cluster-critical
  resources:
    requests: { cpu: 10m, memory: 128Mi }

# The node plugin. Nodes need open-iscsi and multipath-tools.
node:
  # How often each file system is trimmed, which frees the space of deleted files: as in 12h, or off.
  trimEvery: 1d
  # The node's folders that are searched for iscsiadm, multipath and others, before /usr/sbin,
  # /usr/bin and /sbin. These two are for Talos and NixOS.
  programPath: [/usr/local/sbin, /run/current-system/sw/bin]
  # multipath's config_dir on the nodes. The plugin writes endisk.conf there.
  multipathDir: /etc/multipath/conf.d
  nodeSelector: {}
  tolerations:
    - operator: Exists
  priorityClassName: system-node-critical
  resources:
    requests: { cpu: 10m, memory: 128Mi }

sidecars:
  # How long a sidecar waits for the controller. Unpublishing may have to wait for a failover.
  timeout: 120s
  resources:
    requests: { cpu: 5m, memory: 32Mi }
  provisioner:
    image: registry.k8s.io/sig-storage/csi-provisioner:v6.3.0
    extraArgs: []
  attacher:
    image: registry.k8s.io/sig-storage/csi-attacher:v4.12.0
    extraArgs: []
  resizer:
    image: registry.k8s.io/sig-storage/csi-resizer:v2.2.1
    extraArgs: []
  snapshotter:
    # auto: on if the cluster has the CRDs when Helm installs or upgrades. `helm template` sees no
    # cluster, so write true or false there.
    enabled: auto
    # The same for group snapshots.
    groups: auto
    image: registry.k8s.io/sig-storage/csi-snapshotter:v8.6.0
    extraArgs: []
    # The API of group snapshots that this image speaks.
    groupApiVersion: groupsnapshot.storage.k8s.io/v1
  # It reports a volume's problems as events of its claim. Kubernetes has this in alpha.
  healthMonitor:
    enabled: false
    image: registry.k8s.io/sig-storage/csi-external-health-monitor-controller:v0.14.0
    extraArgs: []

# Kubernetes lets no parameter of an existing class change: add a class instead.
storageClasses:
  - name: endisk
    default: false
    reclaimPolicy: Delete
    fsType: ext4
    mountOptions: []
    # copies, code, compress, deviceClass, encrypt, iops and bandwidth. The default is two copies.
    # snapshots and backups each name a schedule: see docs/guides/kubernetes-backups.md.
    parameters: {}

# The name of the VolumeSnapshotClass and the VolumeGroupSnapshotClass; empty: make none.
snapshotClass:
  name: endisk
  deletionPolicy: Delete
