# Values for running Cairn itself on three nodes.
cluster:
  enabled: true
  monitors:
    - {node: n1, address: 10.99.0.1}
    - {node: n2, address: 10.99.0.2}
    - {node: n3, address: 10.99.0.3}
  disks:
    n1: [{path: /dev/disk/by-id/nvme-1}, {path: /dev/disk/by-id/nvme-2}]
    n2: [{path: /dev/disk/by-id/nvme-3}, {path: /dev/disk/by-id/nvme-4}]
    n3: [{path: /mnt/ssd/cairn, size: 900GiB}] # An existing, empty directory below a mount point.
