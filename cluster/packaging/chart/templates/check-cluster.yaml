{{- /* Rejects values that do not fit the live objects. Renders nothing. In `helm template`, every lookup is empty. */}}
{{- $name := .Release.Name }}
{{- $namespace := .Release.Namespace }}

{{- /* Every namespace has this account, so it shows that lookups work. */}}
{{- if lookup "v1" "ServiceAccount" $namespace "default" }}
  {{- $secrets := dict "cluster.key" .Values.clusterKeySecret "tls.crt" .Values.certificateSecret "tls.key" .Values.certificateSecret }}
  {{- if not .Values.stopped }}{{ $_ := set $secrets "url" .Values.backup.urlSecret }}{{ end }}
  {{- range $entry, $secret := $secrets }}
    {{- if and $secret (not (dig "data" $entry "" (lookup "v1" "Secret" $namespace $secret))) }}
      {{- fail (printf "namespace %s has no Secret %s with the entry %s; create it first" $namespace $secret $entry) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" $namespace $name }}
  {{- $new := int $.Values.replicas }}
  {{- $old := .spec.replicas | default (dig "annotations" "annal/stopped-replicas" $new .metadata) | int }}
  {{- if and (ne $old $new) (has 1 (list $old $new)) }}
    {{- fail (printf "replicas cannot change from %d to %d; restore a backup into a new release instead" $old $new) }}
  {{- else if and (lt $new $old) (not $.Values.membersRemoved) }}
    {{- fail (printf "before you lower replicas from %d to %d, remove the last pods' nodes with `annal cluster remove`, and confirm that with membersRemoved=true" $old $new) }}
  {{- end }}

  {{- $claim := (first .spec.volumeClaimTemplates).spec }}
  {{- $size := $claim.resources.requests.storage }}
  {{- $class := $claim.storageClassName | default "" }}
  {{- if or (ne (include "annal.bytes" $size) (include "annal.bytes" $.Values.storage.size)) (ne $class $.Values.storage.class) }}
    {{- fail (printf "a StatefulSet's storage cannot change; keep storage.size=%s and storage.class=%q, and enlarge the volume claims themselves" $size $class) }}
  {{- end }}
{{- end }}

{{- $restore := lookup "batch/v1" "Job" $namespace (printf "%s-restore" $name) }}
{{- if and $restore (not .Values.stopped) (not (dig "status" "succeeded" 0 $restore)) }}
  {{- fail (printf "the restore has not succeeded, so the nodes would start without the data; see `kubectl logs job/%s-restore`" $name) }}
{{- else if and .Values.restore.from (not $restore) }}
  {{- range until 5 }}
    {{- if lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-%d" $name .) }}
      {{- fail (printf "a restore needs new volumes, but the claim data-%s-%d exists; stop the cluster, verify the backup, and then delete the nodes' claims" $name .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Converts a size to bytes, because Kubernetes stores 1024Gi as 1Ti. */}}
{{- define "annal.bytes" }}
  {{- $units := dict "M" 1e6 "G" 1e9 "T" 1e12 "Mi" 0x100000 "Gi" 0x40000000 "Ti" 0x10000000000 }}
  {{- mul (regexFind "^[0-9]+" .) (get $units (regexFind "[A-Za-z]+$" .)) }}
{{- end }}
