using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using System.Text.Json;

namespace Cairn.Buckets.Catalog;

/// <summary>The rules for the record of an OpenID Connect provider. Each function is pure.</summary>
public static class ProviderRules
{
    private const int MaxIssuerLength = 255;
    private const int MaxAudiences = 100;
    private const int MaxAudienceLength = 255;
    private const int MaxThumbprints = 5;
    private const int ThumbprintLength = 40;

    /// <summary>The limit on the keys, and that on the certificates.</summary>
    private const int MaxDocumentBytes = 32 << 10;

    /// <summary>Returns the name of a provider, which is its issuer without the scheme and a final slash.</summary>
    /// <exception cref="S3Exception">The issuer is not an HTTPS URL, or an HTTP URL of the loopback interface.</exception>
    public static string GetName(string issuer)
    {
        bool isPlain =
            issuer.Length <= MaxIssuerLength
            && issuer.All(static c =>
                char.IsAsciiLetterOrDigit(c) || ":/._-~%[]".Contains(c, StringComparison.Ordinal)
            );
        bool isUrl = Uri.TryCreate(issuer, UriKind.Absolute, out Uri? url);
        bool isSecure =
            issuer.StartsWith("https://", StringComparison.Ordinal)
            || (issuer.StartsWith("http://", StringComparison.Ordinal) && url?.IsLoopback == true);
        IdentityRules.Require(
            isPlain && isUrl && isSecure,
            "An issuer is an https:// URL of up to 255 characters, without a user, a query or a fragment."
        );
        return issuer.Split("://", 2)[1].TrimEnd('/');
    }

    internal static void Validate(ProviderRecord provider)
    {
        IdentityRules.ValidateAttributes(provider.Iam);

        // Without an audience, any service to which a user has shown a token could use it here.
        IdentityRules.Require(provider.Audiences.Count > 0, "An identity provider needs an audience (a client ID).");
        IdentityRules.RequireWithinLimit(
            provider.Audiences.Count <= MaxAudiences,
            $"An identity provider can have {MaxAudiences} audiences."
        );
        IdentityRules.Require(
            provider.Audiences.All(IsValidAudience),
            "An audience is 1 to 255 printable ASCII characters."
        );
        IdentityRules.Require(
            provider.Thumbprints.Count <= MaxThumbprints
                && provider.Thumbprints.All(static thumbprint => thumbprint.Length == ThumbprintLength),
            "An identity provider can have 5 thumbprints, each of 40 characters."
        );

        int largest = Math.Max(
            Encoding.UTF8.GetByteCount(provider.Keys),
            Encoding.UTF8.GetByteCount(provider.CaCertificates)
        );
        IdentityRules.RequireWithinLimit(largest <= MaxDocumentBytes, "The keys and the CAs can each have 32 KiB.");
        IdentityRules.Require(
            provider.Keys.Length == 0 || IsPublicKeySet(provider.Keys),
            "The keys are not a JSON Web Key Set that contains only public RSA or EC keys."
        );
        IdentityRules.Require(
            provider.CaCertificates.Length == 0 || HasOnlyCertificates(provider.CaCertificates),
            "The CAs are not certificates in PEM format, or they include a private key."
        );
    }

    private static bool IsValidAudience(string audience) =>
        audience.Length is > 0 and <= MaxAudienceLength && !audience.AsSpan().ContainsAnyExceptInRange(' ', '~');

    private static bool IsPublicKeySet(string json)
    {
        try
        {
            using JsonDocument document = JsonDocument.Parse(json);
            JsonElement keys = document.RootElement.GetProperty("keys");
            return keys.GetArrayLength() > 0 && keys.EnumerateArray().All(IsPublicKey);
        }
        catch (Exception e) when (e is JsonException or InvalidOperationException or KeyNotFoundException)
        {
            return false;
        }
    }

    /// <summary>The catalog is not encrypted, so it must not contain a key with which tokens can be signed.</summary>
    private static bool IsPublicKey(JsonElement key) =>
        key.GetProperty("kty").GetString() is "RSA" or "EC" && !key.TryGetProperty("d", out _);

    private static bool HasOnlyCertificates(string pem)
    {
        X509Certificate2Collection certificates = [];
        try
        {
            certificates.ImportFromPem(pem);
            return certificates.Count > 0 && !pem.Contains("PRIVATE KEY", StringComparison.Ordinal);
        }
        catch (CryptographicException)
        {
            return false;
        }
        finally
        {
            foreach (X509Certificate2 certificate in certificates)
            {
                certificate.Dispose();
            }
        }
    }
}
