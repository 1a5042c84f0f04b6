{{- with .Values.storeCA }}
{{- if not (contains "-----BEGIN CERTIFICATE-----" .) }}
  {{- fail "storeCA must have certificates in PEM form: use --set-file storeCA=FILE" }}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: sealmq-store-ca
data:
  ca.pem: {{ toJson . }}
{{- end }}
