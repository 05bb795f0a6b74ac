using System.Security.Cryptography;
using Cairn.Messaging.Wire;
using Google.Protobuf;

namespace Cairn.Messaging.ControlPlane;

/// <summary>Creates the claims of join tokens, and proves that a host has one without sending its secret.</summary>
/// <remarks>
/// The secret is a private key, with which the host endorses its own new key. A monitor that a thief runs sees only that
/// endorsement, so it cannot redeem another's token for the thief, whose key would then have an innocent lineage.
/// </remarks>
public static class JoinClaims
{
    /// <summary>Encodes a new secret together with the names that are to be certified.</summary>
    public static ByteString Create(string entity, IEnumerable<string> hosts)
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        Claim claim = new()
        {
            Secret = ByteString.CopyFrom(key.ExportParameters(includePrivateParameters: true).D),
            Entity = entity,
            Hosts = { hosts },
            Verifier = ByteString.CopyFrom(key.ExportSubjectPublicKeyInfo()),
        };
        return claim.ToByteString();
    }

    /// <summary>Returns the part of an encoded claim that is sent to the monitors.</summary>
    /// <exception cref="InvalidProtocolBufferException">The claim is malformed.</exception>
    public static ByteString RemoveSecret(ByteString claim)
    {
        Claim parsed = Claim.Parser.ParseFrom(claim);
        parsed.Secret = ByteString.Empty;
        return parsed.ToByteString();
    }

    /// <summary>Returns the hash by which the monitors know a token. The claim may or may not have its secret.</summary>
    /// <inheritdoc cref="RemoveSecret" path="/exception"/>
    public static ByteString Hash(ByteString claim) => ByteString.CopyFrom(SHA256.HashData(RemoveSecret(claim).Span));

    /// <summary>Signs the public key that is to be certified with the claim's secret.</summary>
    /// <returns>Empty if the secret is not a key. The monitors then refuse the token like any unknown one.</returns>
    /// <inheritdoc cref="RemoveSecret" path="/exception"/>
    public static ByteString Endorse(ByteString claim, ByteString publicKey)
    {
        byte[] secret = Claim.Parser.ParseFrom(claim).Secret.ToByteArray();
        try
        {
            using ECDsa key = ECDsa.Create(new ECParameters { Curve = ECCurve.NamedCurves.nistP256, D = secret });
            return ByteString.CopyFrom(key.SignData(publicKey.Span, HashAlgorithmName.SHA256));
        }
        catch (CryptographicException)
        {
            return ByteString.Empty;
        }
    }

    /// <summary>Whether the holder of the claim's secret has chosen the request's public key.</summary>
    public static bool IsEndorsed(RedeemRequest request, Claim claim)
    {
        try
        {
            using ECDsa key = ECDsa.Create();
            key.ImportSubjectPublicKeyInfo(claim.Verifier.Span, out _);
            return key.VerifyData(request.PublicKey.Span, request.Endorsement.Span, HashAlgorithmName.SHA256);
        }
        catch (CryptographicException)
        {
            return false;
        }
    }
}
