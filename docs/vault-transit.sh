#!/bin/sh
# Keeps a node's root key in the transit engine of HashiCorp Vault:
#
#     root_key = "exec:/etc/sealmq/vault-transit.sh"
#
# It is tested against a fake of the documented HTTP API, not against Vault itself. It needs curl 7.55 or later, jq,
# and these variables in the node's environment:
#
#     VAULT_ADDR            the URL of Vault
#     VAULT_TOKEN_FILE      a file with a token that may update MOUNT/encrypt/KEY and MOUNT/decrypt/KEY
#     VAULT_TRANSIT_KEY     the name of the key
#     VAULT_TRANSIT_MOUNT   optional: the engine's mount path (default "transit")
#     VAULT_NAMESPACE       optional: the namespace of the token and the engine
#     VAULT_CACERT          optional: the CA that signed Vault's certificate
#
# A node never renews its token. Give it a periodic token, and run the following command daily with the same variables.
# It fails if the node could not start with its stored key, or if the token expires within two days even after the
# renewal. CONFIG is the node's configuration, by default /etc/sealmq/config.toml.
#
#     vault-transit.sh renew [CONFIG]
set -eu
: "${VAULT_ADDR:?}" "${VAULT_TOKEN_FILE:?}" "${VAULT_TRANSIT_KEY:?}"

# ask PATH FIELD posts stdin, and prints a field of the response.
# Neither the token nor the key is passed as an argument, because every user of the host can read arguments.
ask() {
	token=$(tr -d '\r\n' <"$VAULT_TOKEN_FILE")
	answer=$(
		curl -q --silent --show-error --max-time 15 ${VAULT_CACERT:+--cacert "$VAULT_CACERT"} \
			${VAULT_NAMESPACE:+--header "X-Vault-Namespace: $VAULT_NAMESPACE"} \
			--header @/dev/fd/3 --header 'Content-Type: application/json' --data-binary @- \
			"${VAULT_ADDR%/}/v1/$1" 3<<EOF
X-Vault-Token: $token
EOF
	)
	printf '%s' "$answer" | jq -ner "input | $2 // error(\"Vault says \" + (.errors | tojson))"
}

wrap() { jq -R '{plaintext: .}' | ask "${VAULT_TRANSIT_MOUNT:-transit}/encrypt/$VAULT_TRANSIT_KEY" .data.ciphertext; }
unwrap() { jq -R '{ciphertext: .}' | ask "${VAULT_TRANSIT_MOUNT:-transit}/decrypt/$VAULT_TRANSIT_KEY" .data.plaintext; }

renew() {
	seconds=$(echo '{}' | ask auth/token/renew-self .auth.lease_duration)
	if ! [ "$seconds" -ge 172800 ]; then
		echo "the token expires in $seconds seconds despite the renewal; use a token with a period of weeks" >&2
		exit 1
	fi
	wrapped=$(echo dGVzdA== | wrap)
	printf '%s\n' "$wrapped" | unwrap >/dev/null
	# Vault may refuse the version of its key that has wrapped what the node has stored.
	sealmq config check "$1" >/dev/null
	echo "the token works, and expires in $((seconds / 86400)) days"
}

case ${1-} in
wrap | unwrap) "$1" ;;
renew) renew "${2:-/etc/sealmq/config.toml}" ;;
*) echo "usage: $0 wrap|unwrap|renew [CONFIG]" >&2; exit 2 ;;
esac
