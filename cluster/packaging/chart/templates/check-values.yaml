{{- /* Rejects values for which the schema has no rule, or no helpful message. Renders nothing. */}}
{{- $name := include "annal.name" . }}
{{- if not .Values.image }}
  {{- fail "image is required: build it with `make image`, push it, and pass --set image=REGISTRY/annal:VERSION; in an upgrade, pass --reuse-values to keep the present values" }}
{{- end }}
{{- if not .Values.clusterKeySecret }}
  {{- fail "clusterKeySecret is required: run `annald --make-cluster-key cluster.key` and `kubectl create secret generic NAME --from-file=cluster.key`, and pass --set clusterKeySecret=NAME" }}
{{- end }}
{{- /* Kubernetes appends 11 characters to the name in a pod's label, which has at most 63. */}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" $name) }}
  {{- fail "the release name, or fullnameOverride, is part of the pods' host names: it must begin with a letter, and have no dots and at most 52 characters" }}
{{- end }}

{{- /* A setting has at most 1,023 bytes. */}}
{{- range include "annal.env" . | fromYamlArray }}
  {{- $value := .value | default "" | replace "$(SERVICE)" (printf "%s.$(NAMESPACE).svc" $name) }}
  {{- if gt ($value | replace "$(POD)" (printf "%s-0" $name) | replace "$(NAMESPACE)" $.Release.Namespace | len) 1023 }}
    {{- fail (printf "the host names do not fit into %s; use a shorter release name, fullnameOverride or namespace, or fewer httpHosts" .name) }}
  {{- end }}
{{- end }}

{{- $instead := dict "http-hosts" "httpHosts" "cluster-key-file" "clusterKeySecret" "tls-cert-file" "certificateSecret" "tls-key-file" "certificateSecret" "initial-members" "replicas" }}
{{- $ports := dict "client-listen" "7001" "peer-listen" "7101" }}
{{- range $name, $value := .Values.settings }}
  {{- if hasKey $instead $name }}
    {{- fail (printf "settings.%s is set by the chart; use the value %s instead" $name (get $instead $name)) }}
  {{- else if hasKey $ports $name }}
    {{- $port := get $ports $name }}
    {{- if not (has $value (list "" (printf "[::]:%s" $port) (printf "0.0.0.0:%s" $port))) }}
      {{- fail (printf "settings.%s must be [::]:%s or 0.0.0.0:%s, because the probes and Services use that port" $name $port $port) }}
    {{- end }}
  {{- else if regexMatch "^(node-id|data-dir|auto-join|(client|peer)-advertise)$" $name }}
    {{- fail (printf "settings.%s is set by the chart; remove it" $name) }}
  {{- end }}
{{- end }}

{{- range $value, $labels := dict "podLabels" .Values.podLabels "service.labels" (.Values.service).labels }}
  {{- range $label, $_ := pick ($labels | default dict) "app" "annal/service" }}
    {{- fail (printf "%s.%s is set by the chart; use another label" $value $label) }}
  {{- end }}
{{- end }}

{{- if and .Values.membersRemoved (eq (int .Values.replicas) 5) }}
  {{- fail "membersRemoved only confirms a change to 3 replicas; set membersRemoved=false for 5" }}
{{- end }}

{{- with .Values.restore.from }}
  {{- if not $.Values.stopped }}
    {{- fail "restore.from requires stopped=true; to start the restored cluster, clear it with --set restore.from=" }}
  {{- else if not (or $.Values.backup.urlSecret $.Values.extraVolumeMounts) }}
    {{- fail "restore.from needs a volume: set backup.urlSecret to mount /backups, or use extraVolumeMounts" }}
  {{- else if and $.Values.backup.urlSecret (hasPrefix (printf "/backups/%s/" $.Values.backup.directory) (printf "%s/" (clean .))) }}
    {{- fail "a restored cluster cannot continue its old backup; set backup.directory to a new name" }}
  {{- else if or (has "--dry-run" $.Values.restore.options) (has "--join" $.Values.restore.options) }}
    {{- fail "restore.options cannot contain --dry-run or --join, which restore no cluster; preview with `kubectl exec` in the backup's pod" }}
  {{- end }}
{{- end }}
