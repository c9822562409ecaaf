"""Stands in for cert-manager: issues what the chart's Certificate and Issuer objects request."""

from datetime import UTC, datetime, timedelta
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

Secrets = dict[str, dict[str, str]]

CURVES = {("ECDSA", 256): ec.SECP256R1()}
FORMATS = {"PKCS8": PrivateFormat.PKCS8, "PKCS1": PrivateFormat.TraditionalOpenSSL}
USAGES = {"server auth": ExtendedKeyUsageOID.SERVER_AUTH, "client auth": ExtendedKeyUsageOID.CLIENT_AUTH}


def reconcile(objects: list[Any], secrets: Secrets) -> None:
    """Creates the missing Secret of each Certificate."""
    issuers = {item["metadata"]["name"]: item["spec"] for item in objects if item["kind"] == "Issuer"}
    requests = [item["spec"] for item in objects if item["kind"] == "Certificate"]
    for spec in sorted(requests, key=lambda spec: not spec.get("isCA")):
        if spec["secretName"] not in secrets:
            issuer = issuers[spec["issuerRef"]["name"]]
            secrets[spec["secretName"]] = issue(spec, secrets[issuer["ca"]["secretName"]] if "ca" in issuer else None)


def issue(spec: Any, ca: dict[str, str] | None) -> dict[str, str]:
    key = ec.generate_private_key(CURVES[spec["privateKey"]["algorithm"], spec["privateKey"]["size"]])
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, spec["commonName"])] if "commonName" in spec else [])
    issuer = x509.load_pem_x509_certificate(ca["tls.crt"].encode()).subject if ca else subject
    signer = load_pem_private_key(ca["tls.key"].encode(), None) if ca else key
    assert isinstance(signer, ec.EllipticCurvePrivateKey)
    now, is_ca = datetime.now(UTC), spec.get("isCA", False)
    end = now + timedelta(hours=int(spec["duration"].removesuffix("h")))
    builder = x509.CertificateBuilder(issuer, subject, key.public_key(), x509.random_serial_number())
    builder = builder.not_valid_before(now).not_valid_after(end)
    builder = builder.add_extension(x509.BasicConstraints(is_ca, None), critical=True)
    usage = x509.KeyUsage(True, False, False, False, False, is_ca, False, False, False)
    builder = builder.add_extension(usage, critical=True)
    if is_ca:
        builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    else:
        identifier = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
        builder = builder.add_extension(identifier, critical=False)
    if names := spec.get("dnsNames"):
        builder = builder.add_extension(x509.SubjectAlternativeName(map(x509.DNSName, names)), critical=not subject)
    if usages := [USAGES[usage] for usage in spec.get("usages", []) if usage in USAGES]:
        builder = builder.add_extension(x509.ExtendedKeyUsage(usages), critical=False)
    certificate = builder.sign(signer, hashes.SHA256()).public_bytes(Encoding.PEM).decode()
    private = key.private_bytes(Encoding.PEM, FORMATS[spec["privateKey"]["encoding"]], NoEncryption()).decode()
    return {"tls.crt": certificate, "tls.key": private, "ca.crt": ca["ca.crt"] if ca else certificate}
