# The manifests of the incidents with cert-manager and Reloader.

# apply OBJECT… is one kubectl apply by a person.
apply() { printf -- '---\n%s\n' "$@" | expand | k apply --validate=false -f -; }

# issuer NAME SPEC
issuer() { echo "{apiVersion: cert-manager.io/v1, kind: Issuer, metadata: {name: $1}, spec: {$2}}"; }

# certificate NAME ISSUER FIELDS
certificate() {
	echo "{apiVersion: cert-manager.io/v1, kind: Certificate, metadata: {name: $1},
		spec: {secretName: $1, issuerRef: {name: $2}, privateKey: {algorithm: ECDSA}, $3}}"
}

# authority creates the Certificate and the Issuer ca.
authority() {
	apply "$(issuer self 'selfSigned: {}')" "$(certificate ca self 'isCA: true, commonName: ca')" "$(issuer ca 'ca: {secretName: ca}')"
}

# leaf NAME [HOST]
leaf() { certificate "$1" ca "dnsNames: [${2:-$1}.example.com]"; }

# settings MODE [NAME]
settings() { echo "{apiVersion: v1, kind: ConfigMap, metadata: {name: ${2:-settings}}, data: {mode: $1}}"; }

# reloaded KIND TAG SOURCE prints the workload web, which Reloader restarts when the source of its environment changes.
reloaded() {
	echo "{apiVersion: apps/v1, kind: $1, metadata: {name: web, annotations: {reloader.stakater.com/auto: 'true'}},
		spec: {selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}},
		spec: {containers: [{name: web, image: 'web:$2', envFrom: [{$3}]}]}}}}"
}

# rollout MODE OTHERS applies a ConfigMap, a number of further ones, and the Deployment that reads the first.
rollout() {
	local objects=("$(settings "$1")") n
	for ((n = 0; n < $2; n++)); do objects+=("$(settings "$1" "settings-$n")"); done
	apply "${objects[@]}" "$(reloaded Deployment "$1" 'configMapRef: {name: settings}')"
}

# renew CERTIFICATE makes the write with which cert-manager begins a renewal when its time has come.
renew() {
	local condition="{type: Issuing, status: 'True', reason: Renewing, lastTransitionTime: '$(date -u +%FT%TZ)'}"
	k patch "certificate/$1" --subresource=status --field-manager=cert-manager-certificates-trigger --type=json \
		-p "- {op: add, path: /status/conditions/-, value: $condition}"
}
