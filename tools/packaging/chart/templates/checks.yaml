{{- /* The rules between values. values.schema.json has those of single ones. */}}
{{- $bricks := .Values.bricks }}
{{- if $bricks.enabled }}
  {{- if or .Values.cluster.api .Values.cluster.secretName }}
    {{- fail "cluster.api and cluster.secretName are for a cluster outside: set bricks.enabled=false" }}
  {{- end }}
  {{- $names := list "default" }}
  {{- range $bricks.groups }}
    {{- if has .name $names }}
      {{- fail (printf "bricks.groups: the name %s is taken: give each group its own, other than default" .name) }}
    {{- end }}
    {{- $names = append $names .name }}
    {{- if and .witness (or .folders .capacity) }}
      {{- fail (printf "bricks.groups: %s is a witness, which stores no data: leave folders and capacity out" .name) }}
    {{- else if not (or .witness .folders $bricks.folders) }}
      {{- fail (printf "bricks.groups: %s has no folders: name one for each disk" .name) }}
    {{- end }}
  {{- end }}
  {{- $hasData := false }}
  {{- range $group := include "endisk.groups" . | fromJsonArray }}
    {{- $hasData = or $hasData (not .witness) }}
    {{- range $name, $leastMiB := dict "capacity" 256 "memory" 320 }}
      {{- $size := get $group $name }}
      {{- if or (contains "K" $size) (and (contains "M" $size) (lt (regexFind "^[0-9]+" $size | int) $leastMiB)) }}
        {{- fail (printf "the bricks' %s %s is too small: give at least %dMiB" $name $size $leastMiB) }}
      {{- end }}
    {{- end }}
    {{- $folders := append .folders $bricks.stateDir }}
    {{- range $at, $outer := $folders }}
      {{- range $other, $inner := $folders }}
        {{- if and (ne $at $other) (hasPrefix (print $outer "/") (print $inner "/")) }}
          {{- fail (printf "%s lies inside %s: bricks.stateDir and each of the folders must be apart" $inner $outer) }}
        {{- end }}
      {{- end }}
    {{- end }}
    {{- $ports := list }}
    {{- range $name, $first := $bricks.ports }}
      {{- range $at, $_ := $group.folders }}
        {{- $port := add $first $at }}
        {{- if has $port $ports }}
          {{- fail (printf "bricks.ports.%s: port %d is used twice, as each folder takes the next port" $name $port) }}
        {{- end }}
        {{- $ports = append $ports $port }}
      {{- end }}
    {{- end }}
    {{- range .tolerations }}
      {{- $isForCordons := has (.key | default "") (list "" "node.kubernetes.io/unschedulable") }}
      {{- if and $.Values.guard.enabled $isForCordons (has (.effect | default "") (list "" "NoSchedule")) }}
        {{- fail (printf "the bricks' toleration %s would let a guard return to a drained node: name your own taints" (toJson .)) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if not $hasData }}
    {{- fail "bricks.folders is empty: name one folder for each disk, as in --set 'bricks.folders={/srv/disk1}'" }}
  {{- end }}
  {{- if and .Values.ingress.enabled (not .Values.ingress.host) }}
    {{- fail "ingress.host is empty: name the dashboard's host, such as storage.example.org" }}
  {{- end }}
{{- else if not .Values.cluster.secretName }}
  {{- fail "with bricks.enabled=false, cluster.secretName must name a Secret with the keys token and ca.crt" }}
{{- else if or .Values.ingress.enabled .Values.podMonitor.enabled }}
  {{- fail "ingress and podMonitor are for the chart's own bricks: switch them off with bricks.enabled=false" }}
{{- end }}
{{- if and (eq (toString .Values.sidecars.snapshotter.groups) "true") (not (include "endisk.snapshots" .)) }}
  {{- fail "sidecars.snapshotter.groups is true, but snapshots are off: set sidecars.snapshotter.enabled=true" }}
{{- end }}
{{- $classes := list }}
{{- range .Values.storageClasses }}
  {{- if has .name $classes }}
    {{- fail (printf "storageClasses: the name %s is used twice" .name) }}
  {{- end }}
  {{- $classes = append $classes .name }}
{{- end }}
