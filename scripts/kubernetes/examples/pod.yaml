# A pod with a file system. Replace IMAGE with any image that has a shell.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec:
  storageClassName: cairn
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: v1
kind: Pod
metadata: {name: example}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: shell
      image: IMAGE
      command: [sh, -c, date >>/data/starts && sync && sleep infinity]
      volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
