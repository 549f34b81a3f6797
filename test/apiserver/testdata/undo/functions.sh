# The commands of the incidents. No kubelet or operator runs, so these functions do their work.

k() { kubectl -n "$NS" "$@"; }

# put MANAGER YAML applies an object as a program does.
put() { printf -- '---\n%s' "$2" | expand | k apply --server-side --force-conflicts --field-manager="$1" -f -; }

# edit MANAGER OBJECT YAML [FLAG] merges fields into an object.
edit() { k patch --field-manager="$1" "$2" --type=merge -p "$3" "${@:4}"; }

field() { k get "$1" -o jsonpath="{.$2}"; }

# is OBJECT FIELD VALUE
is() { [ "$(field "$1" "$2")" = "$3" ] || { echo "$1 has $2: $(field "$1" "$2"), want $3"; return 1; }; }

gone() { [ -z "$(k get "$@" --ignore-not-found -o name || echo unknown)" ]; }

# owner OBJECT [FIELDS] prints an owner reference.
owner() { echo "ownerReferences: [{apiVersion: $(field "$1" apiVersion), kind: $(field "$1" kind), name: ${1#*/}, uid: '$(field "$1" metadata.uid)', $2}]"; }

# version NAME STORAGE [SCHEMA]
version() {
	local schema="{type: object, x-kubernetes-preserve-unknown-fields: true, $3}"
	echo "{name: $1, served: true, storage: $2, subresources: {status: {}}, schema: {openAPIV3Schema: $schema}}"
}

# define KIND [VERSIONS [FIELDS]] defines a resource in the group $NS.test.
define() {
	local plural=${PLURAL:-${1,,}s}
	put kubectl "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: $plural.${GROUP:-$NS.test}}, spec: {
		group: ${GROUP:-$NS.test}, scope: Namespaced, names: {kind: $1, plural: $plural}, versions: [${2:-$(version v1 true)}], $3}}"
}

# volume NAME [POLICY] creates a free volume for the claims of this namespace.
volume() {
	put disk-provisioner "{apiVersion: v1, kind: PersistentVolume, metadata: {name: $NS-$1}, spec: {storageClassName: $NS,
		accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, csi: {driver: disk.test, volumeHandle: $1}, persistentVolumeReclaimPolicy: ${2:-Retain}}}"
}

storage() { echo "{storageClassName: $NS, accessModes: [ReadWriteOnce], resources: {requests: {storage: ${1:-1Gi}}}}"; }

# claim MANAGER [METADATA]
claim() { put "$1" "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, $2}, spec: $(storage)}"; }

# secret MANAGER PASSWORD [METADATA]
secret() { put "$1" "{apiVersion: v1, kind: Secret, metadata: {name: login, $3}, data: {password: $2}}"; }

# statefulset [SIZE] has a pod that counts as scheduled, so that it protects its claim.
statefulset() {
	put helm "{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {replicas: 1, podManagementPolicy: Parallel,
		selector: {matchLabels: {app: db}}, volumeClaimTemplates: [{metadata: {name: data}, spec: $(storage "$1")}],
		template: {metadata: {labels: {app: db}}, spec: {nodeName: '$NODE', terminationGracePeriodSeconds: 0, containers: [{name: db, image: db}]}}}}"
}

# webhook RESOURCE CLIENT-CONFIG guards a resource in this namespace.
webhook() {
	put helm "{apiVersion: admissionregistration.k8s.io/v1, kind: ${KIND:-Validating}WebhookConfiguration, metadata: {name: $NS}, webhooks: [{
		name: check.$NS.test, admissionReviewVersions: [v1], sideEffects: None, timeoutSeconds: 30, clientConfig: $2,
		namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $NS}},
		rules: [{operations: [CREATE, UPDATE], apiGroups: ['*'], apiVersions: ['*'], resources: [$1]}]}]}"
}

# policy GROUP forbids all updates in an API group.
policy() {
	put kubectl "{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: $NS}, spec: {
		validations: [{expression: 'false'}], matchConstraints: {resourceRules: [{operations: [UPDATE], apiGroups: [$1], apiVersions: ['*'], resources: ['*']}]}}}"
	put kubectl "{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: $NS},
		spec: {policyName: $NS, validationActions: [Deny]}}"
}

refused() { ! k label "$1" probe=1 --dry-run=server; }

# operator RESOURCE installs a program that may update it.
operator() {
	put helm "{apiVersion: v1, kind: ServiceAccount, metadata: {name: keeper}}"
	put helm "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: $NS}, rules: [{apiGroups: [$NS.test], resources: [$1], verbs: ['*']}]}"
	k create clusterrolebinding "$NS" --clusterrole="$NS" --serviceaccount="$NS:keeper"
	k create deploy keeper --image=keeper:1
	k set serviceaccount deploy/keeper keeper
}

# as USER COMMAND runs a command with the user's own login.
as() { KUBECONFIG=$HOME/$1.kubeconfig "${@:2}"; }

# login USER TOKEN
login() {
	cp "$KUBECONFIG" "$HOME/$1.kubeconfig"
	as "$1" kubectl config set-credentials "$1" --token="$2"
	as "$1" kubectl config set-context --current --user="$1"
}

helm() { "${KEELSON_HELM:?}" -n "$NS" "$@"; }

# If a test has asked for it, the first undo saves the screen that its user would have read before.
keelson() {
	if [ "$1" = undo ] && [ -e "$HOME/$NS.since" ] && [ ! -e "$HOME/$NS.screen" ]; then
		command keelson log -A --operations --since="$(cat "$HOME/$NS.since")" >"$HOME/$NS.screen"
	fi
	command keelson "$@"
}

# disk CLAIM prints the directory of a claim's volume.
disk() { field "pv/$(field "pvc/$1" spec.volumeName)" spec.hostPath.path; }

repo() { git -C "$HOME/$NS.git" -c user.name=test -c user.email=test@example.com "$@"; }

# commit MODE [CLAIM] commits the namespace's manifests for Argo CD, and tags them as MODE.
commit() {
	{
		printf -- '---\n%s\n' "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {mode: $1}}"
		[ -z "$2" ] || printf -- '---\n%s\n' "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: $2}, spec: $(NS=disks storage)}"
	} >"$HOME/$NS.git/all.yaml"
	repo add .
	repo commit -qm "$1"
	repo tag "$1"
}

# template NAME REVISION [POLICY] prints the fields of an Application.
template() {
	echo "metadata: {name: '$1', finalizers: [resources-finalizer.argocd.argoproj.io]}, spec: {project: default,
		source: {repoURL: 'file://$HOME/$1.git', path: ., targetRevision: $2},
		destination: {server: 'https://kubernetes.default.svc', namespace: '$1'}, syncPolicy: {${3-$HEALS}}}"
}
HEALS='automated: {prune: true, selfHeal: true}'

# application REVISION [POLICY]
application() { NS=argocd put kubectl "{apiVersion: argoproj.io/v1alpha1, kind: Application, $(template "$NS" "$@")}"; }

# sites REVISION [SITE]
sites() {
	local element=${2:+"{site: $2}"}
	NS=argocd put kubectl "{apiVersion: argoproj.io/v1alpha1, kind: ApplicationSet, metadata: {name: $NS},
		spec: {generators: [{list: {elements: [$element]}}], template: {$(template '{{site}}' "$1")}}}"
}

# synced MODE succeeds when a sync of that commit has finished.
synced() { is cm/settings data.mode "$1" && NS=argocd is "application/$NS" operation ''; }

. "$DATA/controllers.sh"
. "$DATA/flux.sh"
