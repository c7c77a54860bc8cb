{{- /* The CRDs are templates because helm upgrade ignores crds/. They are kept on uninstall
     because deleting a CRD deletes all its custom resources, and their pods with them. */ -}}
{{- if .Values.crds.install -}}
{{- range $path, $_ := .Files.Glob "files/crds/*.yaml" }}
{{ $.Files.Get $path | replace "\nmetadata:\n  annotations:\n" "\nmetadata:\n  annotations:\n    helm.sh/resource-policy: keep\n" }}
{{- end }}
{{- end }}
