# A storage class whose volumes are encrypted on the node, each with the passphrase in the Secret that is named after its claim.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: cairn-encrypted}
provisioner: csi.cairn.storage
allowVolumeExpansion: true
parameters:
  encrypted: "true"
  csi.storage.k8s.io/fstype: ext4
  csi.storage.k8s.io/node-stage-secret-name: ${pvc.name}
  csi.storage.k8s.io/node-stage-secret-namespace: ${pvc.namespace}
  csi.storage.k8s.io/node-publish-secret-name: ${pvc.name}
  csi.storage.k8s.io/node-publish-secret-namespace: ${pvc.namespace}
