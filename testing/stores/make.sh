#!/bin/sh
# Makes the files of this folder: key stores in the formats that OpenSSL 3 and keytool write. They are committed, so that `cargo test`
# needs neither program. The keys protect nothing.
set -eu
cd "$(dirname "$0")"
scratch=$(mktemp -d)
trap 'rm -r "$scratch"' EXIT
rm -f ./*.p12 ./*.jks

# Of OpenSSL 3.0's commands only `ca` takes a start date. It lies in the past, so that the clock of a machine does not matter.
cat > "$scratch/config" <<END
[ca]
default_ca = test
[test]
database = $scratch/database
new_certs_dir = $scratch
rand_serial = yes
default_md = default
policy = policy
[policy]
commonName = supplied
[authority]
basicConstraints = critical,CA:true
[host]
subjectAltName = DNS:localhost
END
touch "$scratch/database"

# NAME EXTENSIONS ISSUER ALGORITHM…
issue() {
  name=$1 extensions=$2 issuer=$3
  shift 3
  openssl req -new -config /dev/null -newkey "$@" -nodes -subj "/CN=$name" -keyout "$scratch/$name.key" -out "$scratch/request"
  if [ "$issuer" = "$name" ]; then set -- -selfsign; else set -- -cert "$scratch/$issuer.crt"; fi
  openssl ca -batch -notext -config "$scratch/config" -extensions "$extensions" -startdate 20200101000000Z -enddate 21200101000000Z \
    -keyfile "$scratch/$issuer.key" "$@" -in "$scratch/request" -out "$scratch/$name.crt"
  cat "$scratch/$name.key" "$scratch/$name.crt" > "$scratch/$name.pem"
}
issue ca authority ca ec -pkeyopt ec_paramgen_curve:P-256
issue server host ca ec -pkeyopt ec_paramgen_curve:P-256
issue client host ca ec -pkeyopt ec_paramgen_curve:P-256
issue rsa host ca rsa:2048
issue ed25519 host ed25519 ed25519
for file in ca.crt server.key server.crt client.pem; do cp "$scratch/$file" .; done

openssl ec -in server.key | cat - server.crt ca.crt > sec1.pem
openssl rsa -traditional -in "$scratch/rsa.key" | cat "$scratch/rsa.crt" - > pkcs1.pem
cat server.key server.crt | iconv -t utf-16 > utf16.pem
openssl pkcs8 -topk8 -v2 aes256 -in server.key -passout pass:locked -out aes256.key
openssl pkcs8 -topk8 -v2 des3 -in server.key -passout pass:locked -out des3.key
openssl pkcs8 -topk8 -v1 PBE-SHA1-3DES -in server.key -passout pass:locked -out pbes1.key

openssl pkcs12 -export -in "$scratch/server.pem" -certfile ca.crt -name a -passout pass:stored -out server.p12
openssl pkcs12 -export -in "$scratch/server.pem" -certfile ca.crt -passout pass:stored -out legacy.p12 \
  -keypbe PBE-SHA1-3DES -certpbe PBE-SHA1-3DES -macalg sha1
openssl pkcs12 -export -nokeys -in ca.crt -passout pass:trusted -out trust.p12
openssl pkcs12 -export -in "$scratch/ed25519.pem" -passout pass:hunter2 -out ed25519.p12

keytool -genkeypair -keyalg EC -dname CN=x -ext san=dns:localhost -startdate 2020/01/01 -validity 36500 -keystore keytool.p12 -storepass stored
keytool -exportcert -rfc -keystore keytool.p12 -storepass stored -file keytool.crt
keytool -importkeystore -srckeystore server.p12 -srcstorepass stored -alias a \
  -destkeystore server.jks -deststoretype JKS -deststorepass stored -destkeypass locked
keytool -importcert -noprompt -file ca.crt -keystore trust.jks -storetype JKS -storepass trusted
