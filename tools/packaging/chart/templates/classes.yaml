apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: {{ .Values.driverName }}
  labels:
    {{- include "endisk.labels" (list $ "driver") | nindent 4 }}
spec:
  attachRequired: true
  podInfoOnMount: false
  fsGroupPolicy: File
  # Every node reaches every volume, so free space is no reason to prefer a node.
  storageCapacity: false
  volumeLifecycleModes: [Persistent]
{{- range .Values.storageClasses }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ quote .name }}
  labels:
    {{- include "endisk.labels" (list $ "driver") | nindent 4 }}
  {{- if .default }}
  annotations:
    storageclass.kubernetes.io/is-default-class: "true"
  {{- end }}
provisioner: {{ $.Values.driverName }}
reclaimPolicy: {{ .reclaimPolicy | default "Delete" }}
allowVolumeExpansion: true
volumeBindingMode: Immediate
{{- with .mountOptions }}
mountOptions: {{ toJson . }}
{{- end }}
parameters:
  csi.storage.k8s.io/fstype: {{ .fsType | default "ext4" }}
  # The driver notes these on each volume, so that `endisk claim` can write its manifests again.
  className: {{ quote .name }}
  reclaimPolicy: {{ .reclaimPolicy | default "Delete" }}
  {{- range $name, $value := .parameters }}
  {{- /* `quote` would write a million as 1e+06. */}}
  {{ $name }}: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
  {{- end }}
{{- end }}
{{- if and .Values.snapshotClass.name (include "endisk.snapshots" .) }}
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  name: {{ quote .Values.snapshotClass.name }}
  labels:
    {{- include "endisk.labels" (list $ "driver") | nindent 4 }}
driver: {{ .Values.driverName }}
deletionPolicy: {{ .Values.snapshotClass.deletionPolicy }}
{{- if include "endisk.groupSnapshots" . }}
---
apiVersion: {{ .Values.sidecars.snapshotter.groupApiVersion }}
kind: VolumeGroupSnapshotClass
metadata:
  name: {{ quote .Values.snapshotClass.name }}
  labels:
    {{- include "endisk.labels" (list $ "driver") | nindent 4 }}
driver: {{ .Values.driverName }}
deletionPolicy: {{ .Values.snapshotClass.deletionPolicy }}
{{- end }}
{{- end }}
