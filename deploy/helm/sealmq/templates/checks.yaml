{{- /* The Secret has one bundle for each node. "helm template" cannot look it up, and skips this check. */ -}}
{{- with (lookup "v1" "Secret" .Release.Namespace "sealmq-bundles").data }}
  {{- $replicas := int $.Values.nodes.replicas }}
  {{- if ne (len .) $replicas }}
    {{- $advice := "To scale, first run sealmq node add or sealmq node rm, and then: sealmq kubernetes secrets" }}
    {{- fail (printf "nodes.replicas is %d, but the cluster has %d nodes. %s" $replicas (len .) $advice) }}
  {{- end }}
{{- end }}
{{- /* Helm does not render a dependency whose condition is false. */ -}}
{{- if eq (toString .Values.enabled) "false" }}
  {{- fail "enabled=false works only in a parent chart, whose dependency needs: condition: sealmq.enabled" }}
{{- end }}
