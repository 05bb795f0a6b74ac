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

    private const int NonceLength = 24;

    public static string Create(EntityIdentity signer, string user, OsdMap map)
    {
        uint generation = map.Revocations.Generations.GetValueOrDefault(user);
        long issuedUnixMs = signer.Time.GetUtcNow().ToUnixTimeMilliseconds();
        string nonce = RandomNumberGenerator.GetHexString(NonceLength);
        byte[] statement = Encoding.UTF8.GetBytes(
            $"{Purpose} {user} {map.Epoch.Value} {generation} {issuedUnixMs} {nonce}"
        );

        byte[][] parts = [statement, signer.Sign(statement), signer.Certificate.RawData];
        return string.Join('.', parts.Select(static part => Base64Url.EncodeToString(part)));
    }

    /// <summary>
    /// Parses a token of the form STATEMENT.SIGNATURE.CERTIFICATE, and checks its certificate and signature.
    /// </summary>
    /// <returns>
    /// Null unless the token is intact, and is signed with a certificate from a CA that the verifier trusts.
    /// </returns>
    public static LoginToken? Verify(string text, EntityIdentity verifier)
    {
        try
        {
            byte[][] parts = Array.ConvertAll(text.Split('.'), static part => Base64Url.DecodeFromChars(part));
            if (parts is not [var statement, var signature, var certificateDer])
            {
                return null;
            }

            using X509Certificate2 certificate = X509CertificateLoader.LoadCertificate(certificateDer);
            if (!verifier.TryVerify(certificate, out Credential signer, error: out _))
            {
                return null;
            }

            if (!EntityIdentity.VerifySignature(certificate, statement, signature))
            {
                return null;
            }

            return ParseStatement(Encoding.UTF8.GetString(statement), signer);
        }
        catch (Exception e)
            when (e is FormatException or CryptographicException or ArgumentException or OverflowException)
        {
            return null;
        }
    }

    /// <summary>Parses the statement that <see cref="Create"/> writes. It throws if a number is malformed.</summary>
    /// <returns>Null if the statement has another purpose or form.</returns>
    private static LoginToken? ParseStatement(string statement, Credential signer)
    {
        string[] fields = statement.Split(' ');
        if (fields is not [Purpose, var user, var epoch, var generation, var issuedUnixMs, var nonce])
        {
            return null;
        }

        if (nonce.Length != NonceLength)
        {
            return null;
        }

        return new LoginToken(
            signer,
            user,
            uint.Parse(epoch, provider: null),
            uint.Parse(generation, provider: null),
            DateTimeOffset.FromUnixTimeMilliseconds(long.Parse(issuedUnixMs, provider: null)),
            nonce
        );
    }
}
