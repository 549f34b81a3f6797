# The commands of the incidents with Flux. The namespace $NS has the syncs, and $APP what they apply.

APP=$NS-app
app() { NS=$APP "$@"; }

# file PATH OBJECT… writes a file of the repository.
file() {
	mkdir -p "$(dirname "$HOME/$NS.git/$1")"
	printf -- '---\n%s\n' "${@:2}" >"$HOME/$NS.git/$1"
}

push() { repo add -A && repo commit -qm "${1:-bad}"; }

# kustomization NAME PATH
kustomization() {
	echo "{apiVersion: kustomize.toolkit.fluxcd.io/v1, kind: Kustomization, metadata: {name: $1, namespace: $NS}," \
		"spec: {path: $2, prune: true, interval: 20s, retryInterval: 2s, sourceRef: {kind: GitRepository, name: fleet}}}"
}

# release [FIELDS]
release() {
	file team/db.yaml "{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, metadata: {name: db, namespace: $APP}, spec: {interval: 20s,
  chart: {spec: {chart: database, sourceRef: {kind: HelmRepository, name: charts}}},
  install: {disableWait: true}, upgrade: {disableWait: true}, uninstall: {disableWait: true}, $1}}"
}

# bootstrap installs a CA, an Ingress with a certificate, and a database. The directory bare has only their namespace.
bootstrap() {
	local namespace="{apiVersion: v1, kind: Namespace, metadata: {name: $APP}}"
	git init -qb main "$HOME/$NS.git"
	file cluster/team.yaml "$(kustomization team ./team)"
	file cluster/settings.yaml "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: $NS}}"
	file bare/namespace.yaml "$namespace"
	file team/namespace.yaml "$namespace"
	file team/tls.yaml "{apiVersion: cert-manager.io/v1, kind: Issuer, metadata: {name: self, namespace: $APP}, spec: {selfSigned: {}}}" \
		"{apiVersion: cert-manager.io/v1, kind: Certificate, metadata: {name: ca, namespace: $APP},
  spec: {isCA: true, commonName: ca, secretName: ca, issuerRef: {name: self}, privateKey: {algorithm: ECDSA}}}" \
		"{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web, namespace: $APP,
  annotations: {cert-manager.io/issuer: self, cert-manager.io/private-key-algorithm: ECDSA}},
  spec: {tls: [{secretName: web, hosts: [web.example.com]}], defaultBackend: {service: {name: web, port: {number: 80}}}}}"
	release
	push good
	repo tag good
	put flux "{apiVersion: source.toolkit.fluxcd.io/v1, kind: GitRepository, metadata: {name: fleet}, spec: {url: '$HOME/$NS.git'}}"
	put flux "$(kustomization root ./cluster)"
}

# ready OBJECT succeeds if a sync has finished with its current spec.
ready() { is "$1" status.observedGeneration "$(field "$1" metadata.generation)" && is "$1" 'status.conditions[?(@.type=="Ready")].status' True; }

# settled succeeds if all syncs run, and have applied the newest commit.
settled() {
	for sync in root team; do
		ready kustomization/$sync && is kustomization/$sync status.lastAppliedRevision "main@sha1:$(repo rev-parse HEAD)" || return
	done
	app ready helmrelease/db && app k get secret/ca secret/web && app issued ca && app issued web
}

# issued CERTIFICATE succeeds if it is ready, and no issuance is in progress.
issued() { is "certificate/$1" 'status.conditions[*].type' Ready && is "certificate/$1" 'status.conditions[*].status' True; }

# refuse_late_certificates forbids new Certificates while their definition is being deleted. The API server itself accepts them
# again once it has deleted the old ones, which matters only if a finalizer holds the definition.
refuse_late_certificates() {
	put kubectl "{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: late}, spec: {
		paramKind: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition},
		validations: [{expression: '!has(params.metadata.deletionTimestamp)'}],
		matchConstraints: {resourceRules: [
			{operations: [CREATE], apiGroups: [cert-manager.io], apiVersions: [v1], resources: [certificates]}]}}}"
	put kubectl "{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: late}, spec: {
		policyName: late, validationActions: [Deny], paramRef: {name: certificates.cert-manager.io, parameterNotFoundAction: Allow}}}"
}

# keys prints what nobody can make again.
keys() {
	app k get secret/ca secret/web secret/db secret/handmade pvc/db \
		-o jsonpath='{range .items[*]}{.kind}/{.metadata.name} {.data}{.spec.volumeName}{"\n"}{end}'
}

# fix returns the repository to its first state.
fix() { repo diff --quiet good || { repo read-tree -um good && push fixed; }; }

# resume lifts the suspensions that the next steps of an undo have made.
resume() {
	for sync in kustomization/root kustomization/team; do edit kubectl $sync 'spec: {suspend: null}'; done
	app edit kubectl helmrelease/db 'spec: {suspend: null}'
}
