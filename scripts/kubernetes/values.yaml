# The image from 'scripts/package image', in a registry that the nodes can reach. Required.
image: ""
imagePullSecrets: []

driver:
  name: csi.cairn.storage
  # The pools in which volumes can be created. The first is the default.
  pools: [kubernetes]
  # The controller authenticates as client.ID, with the key in the Secret cairn-controller.
  controllerId: kubernetes
  controllerReplicas: 2
  # Each node gets the client PREFIX + NODE. Kubernetes clusters that share a Cairn cluster need prefixes that do not overlap.
  nodePrefix: k8s-
  # How long a deleted volume can be restored with 'cairn volume trash restore'.
  trashRetention: 0s
  kubeletDirectory: /var/lib/kubelet
  # The nodes on which pods can use volumes.
  nodeSelector: {}
  tolerations: [{operator: Exists}]

# The process that serves the volumes' devices on each node.
nbd:
  # Use the nodes' own cairn-nbd service and its client, client.HOSTNAME, instead of a DaemonSet.
  hostService: false
  # In addition to driver.nodeSelector.
  nodeSelector: {}

# The standard CSI sidecars. The snapshotter runs if the snapshot CRDs are installed.
sidecars:
  enabled: true
  # The registry and path under which Kubernetes SIG Storage publishes these images, or a mirror of it. Required.
  registry: ""
  provisioner: csi-provisioner:v6.3.0
  attacher: csi-attacher:v4.12.0
  resizer: csi-resizer:v2.2.0
  snapshotter: csi-snapshotter:v8.6.0

# The storage class, and the snapshot classes of the same name. An empty name creates none.
storageClass:
  name: cairn
  default: false
  fsType: ext4
  reclaimPolicy: Delete

# S3 gateways behind the Service cairn-s3. They authenticate as client.s3, with the key in the Secret cairn-s3.
s3:
  enabled: false
  replicas: 2
  serviceType: ClusterIP
  # A Secret of the type kubernetes.io/tls, for HTTPS instead of HTTP. A renewed certificate is used without a restart.
  tlsSecret: ""
  # Further arguments of cairn-s3, such as --domain=s3.example.com.
  options: []
  # With cluster.enabled: the pool for the data of new buckets. It is created unless it exists.
  dataPool: s3-data
  resources:
    requests: {cpu: 100m, memory: 300Mi}

# The web console behind the Service cairn-web. It authenticates as client.cairn-web, with the key in the Secret cairn-web.
web:
  enabled: false
  serviceType: ClusterIP
  # A Secret of the type kubernetes.io/tls. Without it, HTTPS uses the self-signed certificate in the Secret cairn-web.
  tlsSecret: ""
  # A Secret with the file oidc.json, for single sign-on.
  oidcSecret: ""
  resources:
    requests: {cpu: 50m, memory: 150Mi}

# Monitors and OSDs in pods. They use the network of their nodes.
cluster:
  enabled: false
  # An odd number of monitors, each with its node's name and IP address: [{node: a, address: 10.0.0.1}]
  monitors: []
  # The disks of each node: empty block devices, or empty directories with the size of their store, which cannot be changed later.
  # A directory must exist, and must not be a mount point itself, so that it is missing while its file system is not mounted.
  #   a: [{path: /dev/disk/by-id/nvme-1234}, {path: /mnt/ssd/cairn, size: 100GiB}]
  disks: {}
  # Put LUKS2 under new OSDs, which must be on block devices. The recovery key is written to the Secret cairn-recovery-key.
  encrypt: false
  # The number of replicas in the pools that the chart creates.
  replicas: 3
  # The directory on the nodes for the monitors' data and the daemons' keys.
  stateDirectory: /var/lib/cairn-pods
  # The [global] section of cairn.conf. The chart sets the paths and addresses itself.
  options:
    # An upgrade can change this while volumes are in use.
    ms_mode: secure
  # A memory limit must leave room for up to six workers, which continue long operations in the leader's container.
  monResources:
    requests: {cpu: 100m, memory: 256Mi}
  osdResources:
    requests: {cpu: 250m, memory: 512Mi}
