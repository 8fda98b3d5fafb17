{{- /* Helm renders the files from the last name to the first, so the others get checked values. */ -}}
{{- include "chronik.checks" . -}}
