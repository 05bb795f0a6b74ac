using System.Formats.Asn1;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Cairn.Maps.Wire;
using Google.Protobuf;

namespace Cairn.Security;

/// <summary>Verifies what only the holder of a CA's key can have written. All signatures use ECDSA with SHA-256.</summary>
public static class CaSignatures
{
    /// <summary>Returns the bytes that the signature of a list covers.</summary>
    public static byte[] GetSignedBytes(TrustedCaList list)
    {
        TrustedCaList unsigned = new(list) { Signature = ByteString.Empty };
        return unsigned.ToByteArray();
    }

    /// <summary>Returns the bytes that the signature of a monitor's join token covers.</summary>
    public static byte[] GetSignedBytes(JoinTokenEntry token) =>
        Encoding.UTF8.GetBytes($"token for {token.Entity}: {Convert.ToHexString(token.TokenHash.Span)}");

    /// <summary>Whether a CA has signed a list.</summary>
    public static bool IsSignedBy(X509Certificate2 authority, TrustedCaList list) =>
        Verify(authority, GetSignedBytes(list), list.Signature);

    /// <summary>Whether a CA has signed a join token.</summary>
    public static bool IsSignedBy(X509Certificate2 authority, JoinTokenEntry token, ByteString signature) =>
        Verify(authority, GetSignedBytes(token), signature);

    /// <summary>Whether a certificate has a CA's key and is signed with it, so that it can replace that CA's certificate.</summary>
    /// <remarks>A chain does not check this, because it accepts any certificate that is given to it as a root.</remarks>
    public static bool IsRenewalOf(X509Certificate2 authority, X509Certificate2 candidate)
    {
        try
        {
            // A certificate consists of the signed part, the algorithm and the signature (RFC 5280, section 4.1).
            AsnReader certificate = new AsnReader(candidate.RawDataMemory, AsnEncodingRules.DER).ReadSequence();
            ReadOnlyMemory<byte> signedPart = certificate.ReadEncodedValue();
            certificate.ReadSequence();
            byte[] signature = certificate.ReadBitString(out _);

            using ECDsa? key = authority.GetECDsaPublicKey();
            const DSASignatureFormat Format = DSASignatureFormat.Rfc3279DerSequence;
            bool isSigned = key?.VerifyData(signedPart.Span, signature, HashAlgorithmName.SHA256, Format) == true;
            return isSigned && PemFile.HaveSameKey(authority, candidate);
        }
        catch (AsnContentException)
        {
            return false;
        }
    }

    private static bool Verify(X509Certificate2 authority, byte[] signedBytes, ByteString signature)
    {
        using ECDsa? key = authority.GetECDsaPublicKey();
        return key is not null && key.VerifyData(signedBytes, signature.Span, HashAlgorithmName.SHA256);
    }
}
