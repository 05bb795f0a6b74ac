using System.Security.Cryptography;
using System.Text.Json;
using Cairn.S3.Hosting;
using Microsoft.IdentityModel.Tokens;

namespace Cairn.S3.Sessions;

/// <summary>Gets the public keys of an identity provider, from its record or from its issuer.</summary>
/// <remarks>Source: OpenID Connect Discovery 1.0, section 4.</remarks>
internal static class ProviderDiscovery
{
    private const int MaxDocumentBytes = 256 << 10;

    /// <summary>A token without a key ID is tried with each key.</summary>
    private const int MaxKeys = 100;

    private static readonly TimeSpan Deadline = TimeSpan.FromSeconds(8);

    /// <exception cref="IOException">
    /// The keys are unavailable or unusable. The message is for an administrator.
    /// </exception>
    public static async Task<SecurityKey[]> GetKeysAsync(ProviderRecord provider, TimeProvider time)
    {
        using CancellationTokenSource deadline = new(Deadline, time);
        try
        {
            string keySet = provider.Keys == "" ? await DownloadAsync(provider, deadline.Token) : provider.Keys;
            return ParseKeys(keySet);
        }
        catch (OperationCanceledException e)
        {
            throw new IOException($"{provider.Issuer} has not responded in {Deadline.TotalSeconds} seconds", e);
        }
        catch (Exception e) when (IsFaultOfProvider(e))
        {
            throw new IOException(e.GetBaseException().Message, e);
        }
    }

    /// <summary>Parses a JSON Web Key Set, and returns its keys for signatures.</summary>
    public static SecurityKey[] ParseKeys(string keySet)
    {
        JsonWebKeySet parsed = new(keySet);
        if (parsed.Keys.Count > MaxKeys)
        {
            throw new IOException($"its key set has more than {MaxKeys} keys");
        }

        SecurityKey[] keys = [.. parsed.GetSigningKeys().OfType<AsymmetricSecurityKey>()];
        if (keys.Length == 0)
        {
            throw new IOException("its key set has no RSA or ECDSA key for signatures");
        }

        return keys;
    }

    private static bool IsFaultOfProvider(Exception e) =>
        e
            is HttpRequestException
                or JsonException
                or FormatException
                or ArgumentException
                or InvalidOperationException
                or CryptographicException;

    private static async Task<string> DownloadAsync(ProviderRecord provider, CancellationToken token)
    {
        Uri issuer = new(provider.Issuer);
        using SocketsHttpHandler handler = new() { AllowAutoRedirect = false, UseProxy = !issuer.IsLoopback };
        handler.SslOptions.CertificateChainPolicy = OutgoingTls.CreateTrustPolicy(provider.CaCertificates);
        using HttpClient client = new(handler) { MaxResponseContentBufferSize = MaxDocumentBytes };

        Uri configurationUrl = new($"{provider.Issuer.TrimEnd('/')}/.well-known/openid-configuration");
        JsonElement configuration = JsonElement.Parse(await GetAsync(configurationUrl));
        if (FindText(configuration, "issuer") != provider.Issuer)
        {
            throw new IOException($"{configurationUrl} names another issuer than {provider.Issuer}");
        }

        string keysUrl = FindText(configuration, "jwks_uri")
            ?? throw new IOException($"{configurationUrl} lacks jwks_uri");
        return await GetAsync(new Uri(keysUrl));

        Task<string> GetAsync(Uri url)
        {
            bool isLocal = url.Scheme == Uri.UriSchemeHttp && url.IsLoopback && issuer.IsLoopback;
            if (url.Scheme != Uri.UriSchemeHttps && !isLocal)
            {
                throw new IOException($"{url} does not use HTTPS");
            }

            return client.GetStringAsync(url, token);
        }
    }

    private static string? FindText(JsonElement element, string name) =>
        element.TryGetProperty(name, out JsonElement value) ? value.GetString() : null;
}
