using System.Buffers.Text;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Cairn.Maps;
using Cairn.Security;

namespace Cairn.Admin.Web;

/// <summary>
/// A signed request to log in: STATEMENT.SIGNATURE.CERTIFICATE, each in base64url. It needs no state in the cluster, so
/// it also works while the monitors have no quorum.
/// </summary>
/// <param name="Epoch">The map that the signer had. The user may not exist in an earlier one.</param>
/// <param name="Generation">The user's oldest valid key generation, which any revocation or removal raises.</param>
/// <param name="Nonce">
/// Identifies the token. Its text does not, because an ECDSA signature can be altered and stay valid.
/// </param>
internal sealed record LoginToken(
    Credential Signer,
    string User,
    uint Epoch,
    uint Generation,
    DateTimeOffset Issued,
    string Nonce
)
{
    /// <summary>Keeps a signature that the key has made for anything else from passing as a token.</summary>
    private const string Purpose = "cairn-web-login";

    public static string Create(EntityIdentity signer, string user, OsdMap map)
    {
        byte[] statement = Encoding.UTF8.GetBytes(
            $"{Purpose} {user} {map.Epoch.Value} {map.Revocations.Generations.GetValueOrDefault(user)} "
                + $"{signer.Time.GetUtcNow().ToUnixTimeMilliseconds()} {RandomNumberGenerator.GetHexString(24)}"
        );
        byte[][] parts = [statement, signer.Sign(statement), signer.Certificate.RawData];
        return string.Join('.', parts.Select(static part => Base64Url.EncodeToString(part)));
    }

    /// <returns>
    /// Null unless the token is intact, and is signed with a certificate from a CA that the verifier trusts.
    /// </returns>
    public static LoginToken? Verify(string text, EntityIdentity verifier)
    {
        try
        {
            if (
                Array.ConvertAll(text.Split('.'), static part => Base64Url.DecodeFromChars(part))
                is not [var statement, var proof, var der]
            )
            {
                return null;
            }

            using X509Certificate2 certificate = X509CertificateLoader.LoadCertificate(der);
            return
                verifier.TryVerify(certificate, out Credential signer, out _)
                && EntityIdentity.VerifySignature(certificate, statement, proof)
                && Encoding.UTF8.GetString(statement).Split(' ')
                    is [Purpose, var user, var epoch, var keys, var at, { Length: 24 } nonce]
                ? new(
                    signer,
                    user,
                    uint.Parse(epoch, null),
                    uint.Parse(keys, null),
                    DateTimeOffset.FromUnixTimeMilliseconds(long.Parse(at, null)),
                    nonce
                )
                : null;
        }
        catch (Exception e)
            when (e is FormatException or CryptographicException or ArgumentException or OverflowException)
        {
            return null;
        }
    }
}
