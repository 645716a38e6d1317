apiVersion: v2
name: endisk
description: Replicated block storage on the disks of your nodes, and its CSI driver
type: application
version: 1.0.0-rc.2
appVersion: 1.0.0-rc.2
kubeVersion: ">=1.28.0-0"
keywords: [storage, csi, iscsi]
