#!/bin/sh
# Signs with the keys of the CAs and the organisation in the transit engine of HashiCorp Vault, as docs/operating/hsm.md
# describes:
#
#     export SEALMQ_SIGNER=/etc/sealmq-renew/sign
#
# It is tested with Vault 2.0. It needs curl 7.55 or later, jq, and these variables:
#
#     VAULT_ADDR            the URL of Vault
#     VAULT_TOKEN_FILE      a file with a token that may read MOUNT/keys/NAME and update MOUNT/sign/NAME
#     VAULT_TRANSIT_MOUNT   optional: the engine's mount path (default "transit")
#     VAULT_NAMESPACE       optional: the namespace of the token and the engine
#     VAULT_CACERT          optional: the CA that signed Vault's certificate
#
# It always uses the first version of a key, because a later version is another key, which no certificate names. To
# generate a key in Vault, with a token that may also update MOUNT/keys/NAME:
#
#     vault-sign.sh create NAME p256|ed25519
set -eu
: "${VAULT_ADDR:?}" "${VAULT_TOKEN_FILE:?}"

fail() {
	echo "$1" >&2
	exit 1
}

[ $# = 3 ] || fail "usage: $0 public|sign|create NAME p256|ed25519"
name=$2 mount=${VAULT_TRANSIT_MOUNT:-transit} version=1
case $3 in
p256) type=ecdsa-p256 prehashed=true ;;
ed25519) type=ed25519 prehashed=false ;;
*) fail "the type must be p256 or ed25519" ;;
esac
token=$(tr -d '\r\n' <"$VAULT_TOKEN_FILE")

# send PATH [OPTION...] sets status and answer to Vault's response.
# The token is not passed as an argument, because every user of the host can read arguments.
send() {
	path=$1
	shift
	answer=$(
		curl -q --silent --show-error --max-time 9 ${VAULT_CACERT:+--cacert "$VAULT_CACERT"} \
			${VAULT_NAMESPACE:+--header "X-Vault-Namespace: $VAULT_NAMESPACE"} \
			--header @/dev/fd/3 --write-out '%{http_code}' "$@" "${VAULT_ADDR%/}/v1/$path" 3<<EOF
X-Vault-Token: $token
EOF
	) || return
	status=${answer#"${answer%???}"} answer=${answer%???}
}

# need_success fails unless the last request has succeeded. SealMQ shows the last line of stderr, so that must be the
# reason.
need_success() {
	case $status in 2??) return ;; esac
	reason=$(printf '%s' "$answer" | jq -r '.errors | join(" ")' 2>/dev/null | tr -s '\n\t' '  ')
	if [ "$status" = 404 ] && [ -z "${reason% }" ]; then reason="it has no key with that name"; fi
	fail "Vault answers with $status: ${reason% }"
}

case $1 in
public)
	send "$mount/keys/$name"
	need_success
	printf '%s' "$answer" | jq -er ".data.keys.\"$version\".public_key" || fail "Vault no longer has version $version"
	# The daily renewal asks for each public key, and so keeps a periodic token alive. Other tokens cannot be renewed.
	send auth/token/renew-self --data '{}' || true
	;;
sign)
	request=$(jq -Rc "{input: ., prehashed: $prehashed, key_version: $version}")
	send "$mount/sign/$name" --data "$request"
	need_success
	printf '%s' "$answer" | jq -er '.data.signature | split(":")[2]'
	;;
create)
	send "$mount/keys/$name"
	[ "$status" != 200 ] || fail "Vault already has a key with that name"
	send "$mount/keys/$name" --data "{\"type\": \"$type\"}"
	need_success
	;;
*) fail "usage: $0 public|sign|create NAME p256|ed25519" ;;
esac
