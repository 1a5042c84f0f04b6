#!/bin/sh
# Signs with the keys of the CAs and the organisation in a PKCS #11 token, as docs/operating/hsm.md describes:
#
#     export SEALMQ_SIGNER=/etc/sealmq-renew/sign
#
# It is tested with SoftHSM 2, not with hardware. It needs pkcs11-tool from OpenSC 0.23 to 0.27, and these variables:
#
#     PKCS11_MODULE     the path of the token's library
#     PKCS11_TOKEN      the label of the token
#     PKCS11_PIN_FILE   a file with the user's PIN
#
# The label of a key pair is the key's name, and no other pair may have its ID. To generate a pair in the token:
#
#     pkcs11-sign.sh create NAME p256|ed25519
set -eu
: "${PKCS11_MODULE:?}" "${PKCS11_TOKEN:?}" "${PKCS11_PIN_FILE:?}"

fail() {
	echo "$1" >&2
	exit 1
}

[ $# = 3 ] || fail "usage: $0 public|sign|create NAME p256|ed25519"
name=$2
case $3 in
p256) type=EC:prime256v1 mechanism=ECDSA ;;
ed25519) type=EC:edwards25519 mechanism=EDDSA ;;
*) fail "the type must be p256 or ed25519" ;;
esac

# The PIN is not passed as an argument, because every user of the host can read arguments.
PKCS11_PIN=$(tr -d '\r\n' <"$PKCS11_PIN_FILE")
export PKCS11_PIN
scratch=$(mktemp -d)
trap 'rm -r "$scratch"' EXIT

# ask runs pkcs11-tool. SealMQ shows the last line of stderr, so that must be the reason of a failure.
ask() {
	pkcs11-tool --module "$PKCS11_MODULE" --token-label "$PKCS11_TOKEN" --login --pin env:PKCS11_PIN "$@" \
		>"$scratch/said" 2>"$scratch/error" || fail "$(grep -v -e '^Aborting' -e '^$' "$scratch/error" | tail -n 1)"
}

# find_ids sets ids to the IDs of the private keys with the name, one on each line. When pkcs11-tool signs, it ignores
# --label. Since OpenSC 0.27, it lists an ID as 0a:0b:0c:0d:0e, a short one as 2571 (0x0a:0b), and a long one on several
# lines.
find_ids() {
	ask --list-objects --type privkey
	ids=$(awk -v name="$name" '
		function hex(text) { sub(/^.*0x/, "", text); gsub(/[:)]/, "", text); return text }
		in_id && /^ +[0-9a-f][0-9a-f](:[0-9a-f][0-9a-f])*$/ { printf "%s", hex($1); next }
		in_id { print ""; in_id = 0 }
		/^[^ ]/ { label = "" }
		$1 == "label:" && NF == 2 { label = $2 }
		$1 == "ID:" && label "" == name { printf "%s", hex($NF); in_id = 1 }' "$scratch/said")
}

# need_id sets id to the ID of the only private key with the name.
need_id() {
	find_ids
	[ -n "$ids" ] || fail "the token has no key with that label and an ID"
	[ "$(echo "$ids" | wc -l)" -eq 1 ] || fail "the token has several keys with that label"
	case $ids in *[!0-9a-f]*) fail "this version of pkcs11-tool lists the key's ID in an unknown form" ;; esac
	id=$ids
}

case $1 in
public)
	need_id
	ask --read-object --type pubkey --id "$id" --output-file "$scratch/key"
	if grep -q 'BEGIN PUBLIC KEY' "$scratch/key"; then cat "$scratch/key"; else base64 <"$scratch/key"; fi
	;;
sign)
	base64 -d >"$scratch/data"
	need_id
	ask --sign --id "$id" --mechanism "$mechanism" --input-file "$scratch/data" --output-file "$scratch/signature"
	base64 <"$scratch/signature"
	;;
create)
	find_ids
	[ -z "$ids" ] || fail "the token already has a key with that label"
	ask --keypairgen --key-type "$type" --usage-sign --label "$name" --id "$(od -An -N16 -tx1 /dev/urandom | tr -d ' ')"
	;;
*) fail "usage: $0 public|sign|create NAME p256|ed25519" ;;
esac
