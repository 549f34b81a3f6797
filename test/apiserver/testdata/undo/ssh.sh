# Makes ssh reach this machine as any node, without a listening server.

"$SSH_BIN/ssh-keygen" -q -t ed25519 -N '' -f ~/key

# As root, sshd would need its own system user.
sshd="$SSH_BIN/sshd" user=$(id -un)
[ "$user" != root ] || sshd="unshare --map-user=nobody $sshd" user=nobody

ssh() {
	"$SSH_BIN/ssh" -F none -l "$user" -i ~/key -S ~/control -o ControlMaster=auto -o BatchMode=yes -o StrictHostKeyChecking=no \
		-o UserKnownHostsFile=/dev/null \
		-o ProxyCommand="$sshd -i -e -f /dev/null -h $HOME/key -o StrictModes=no -o AuthorizedKeysFile=$HOME/key.pub" "$@"
}
trap 'ssh -O exit node' EXIT
