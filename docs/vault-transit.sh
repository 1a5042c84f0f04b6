#!/bin/sh
# Keeps a node's root key in the transit engine of HashiCorp Vault:
#
#     root_key = "exec:/etc/sealmq/vault-transit.sh"
#
# It is tested against a fake of the documented HTTP API, not against Vault itself. It needs curl 7.55 or later, jq,
# and these variables in the node's environment:
#
#     VAULT_ADDR            where Vault is
#     VAULT_TOKEN_FILE      a file with a token that may update MOUNT/encrypt/KEY and MOUNT/decrypt/KEY
#     VAULT_TRANSIT_KEY     the name of the key
#     VAULT_TRANSIT_MOUNT   optional: where the engine is mounted, "transit" unless set
#     VAULT_CACERT          optional: the authority of Vault's certificate
set -eu
: "${VAULT_ADDR:?}" "${VAULT_TOKEN_FILE:?}" "${VAULT_TRANSIT_KEY:?}"

case ${1-} in
wrap) verb=encrypt give=plaintext take=ciphertext ;;
unwrap) verb=decrypt give=ciphertext take=plaintext ;;
*) echo "usage: $0 wrap|unwrap" >&2; exit 2 ;;
esac

# Neither the token nor the key is ever an argument: every user of the host can read those.
token=$(tr -d '\r\n' <"$VAULT_TOKEN_FILE")
answer=$(
	jq -R "{$give: .}" | curl -q --silent --show-error --max-time 15 ${VAULT_CACERT:+--cacert "$VAULT_CACERT"} \
		--header @/dev/fd/3 --header 'Content-Type: application/json' --data-binary @- \
		"${VAULT_ADDR%/}/v1/${VAULT_TRANSIT_MOUNT:-transit}/$verb/$VAULT_TRANSIT_KEY" 3<<EOF
X-Vault-Token: $token
EOF
)
printf '%s' "$answer" | jq -er ".data.$take // error(\"Vault says \" + (.errors | tojson))"
