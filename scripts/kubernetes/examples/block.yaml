# A raw block device that pods on several nodes can write at the same time, with I/O limits. Volume attributes classes need Kubernetes 1.34.
apiVersion: storage.k8s.io/v1
kind: VolumeAttributesClass
metadata: {name: slow}
driverName: csi.cairn.storage
parameters: {iops: "1000", bps: 100Mi}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: shared}
spec:
  storageClassName: cairn
  volumeAttributesClassName: slow
  volumeMode: Block
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 1Gi}}
