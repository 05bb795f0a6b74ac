using System.Buffers.Text;
using System.Collections.Specialized;
using System.Net;
using System.Security.Cryptography;
using System.Text;
using System.Text.Json.Nodes;
using System.Web;

namespace Cairn.Web.Tests;

/// <summary>An OpenID Connect provider that redeems a code any number of times. A code is USER.NONCE.</summary>
internal sealed class LaxIdentityProvider : IAsyncDisposable
{
    public const string ClientId = "cairn";

    private readonly HttpListener _listener = new();
    private readonly ECDsa _key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
    private readonly CancellationTokenSource _stop = new();
    private readonly Task _serving;

    public LaxIdentityProvider(string issuer)
    {
        Issuer = issuer;
        _listener.Prefixes.Add($"{issuer}/");
        _listener.Start();
        _serving = ServeAsync();
    }

    public string Issuer { get; }

    /// <summary>Returns the callback to which a browser is sent after the user has logged in at this address.</summary>
    public static Uri Authorize(Uri request, string user)
    {
        NameValueCollection query = HttpUtility.ParseQueryString(request.Query);
        return new Uri($"{query["redirect_uri"]}?code={user}.{query["nonce"]}&state={query["state"]}");
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await _serving.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _listener.Close();
        _key.Dispose();
        _stop.Dispose();
    }

    private static string Encode(JsonObject value) => Base64Url.EncodeToString(Encoding.UTF8.GetBytes($"{value}"));

    private async Task ServeAsync()
    {
        while (true)
        {
            HttpListenerContext context = await _listener.GetContextAsync().WaitAsync(_stop.Token);
            using StreamReader reader = new(context.Request.InputStream);
            string form = await reader.ReadToEndAsync();
            JsonObject answer = context.Request.Url!.AbsolutePath switch
            {
                "/keys" => ListKeys(),
                "/token" => Redeem(HttpUtility.ParseQueryString(form)["code"]!),
                _ => Describe(),
            };

            context.Response.ContentType = "application/json";
            context.Response.Close(Encoding.UTF8.GetBytes($"{answer}"), willBlock: true);
        }
    }

    private JsonObject Describe() =>
        new()
        {
            ["issuer"] = Issuer,
            ["authorization_endpoint"] = $"{Issuer}/authorize",
            ["token_endpoint"] = $"{Issuer}/token",
            ["jwks_uri"] = $"{Issuer}/keys",
        };

    private JsonObject ListKeys()
    {
        ECPoint point = _key.ExportParameters(includePrivateParameters: false).Q;
        JsonObject key = new()
        {
            ["kty"] = "EC",
            ["crv"] = "P-256",
            ["kid"] = "key",
            ["x"] = Base64Url.EncodeToString(point.X),
            ["y"] = Base64Url.EncodeToString(point.Y),
        };
        return new JsonObject { ["keys"] = new JsonArray(key) };
    }

    private JsonObject Redeem(string code)
    {
        string[] userAndNonce = code.Split('.', 2);
        long now = TimeProvider.System.GetUtcNow().ToUnixTimeSeconds();
        JsonObject header = new() { ["alg"] = "ES256", ["kid"] = "key" };
        JsonObject claims = new()
        {
            ["iss"] = Issuer,
            ["aud"] = ClientId,
            ["sub"] = userAndNonce[0],
            ["nonce"] = userAndNonce[1],
            ["iat"] = now,
            ["exp"] = now + 3600,
        };

        string signed = $"{Encode(header)}.{Encode(claims)}";
        byte[] signature = _key.SignData(Encoding.UTF8.GetBytes(signed), HashAlgorithmName.SHA256);
        return new JsonObject
        {
            ["id_token"] = $"{signed}.{Base64Url.EncodeToString(signature)}",
            ["access_token"] = "unused",
            ["token_type"] = "Bearer",
        };
    }
}
