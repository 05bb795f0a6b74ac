using System.Buffers.Text;
using System.Security.Cryptography;
using System.Text;
using System.Text.Json.Nodes;

namespace Cairn.S3.Tests.Sessions;

/// <summary>Signs tokens as an OpenID Connect provider does, without the library that verifies them.</summary>
internal sealed class TestIssuer(string url, string keyId = "first") : IDisposable
{
    private readonly ECDsa _key = ECDsa.Create(ECCurve.NamedCurves.nistP256);

    public string Url => url;

    public string KeySet
    {
        get
        {
            ECPoint point = _key.ExportParameters(includePrivateParameters: false).Q;
            string x = Base64Url.EncodeToString(point.X);
            string y = Base64Url.EncodeToString(point.Y);
            return $$"""{"keys": [{"kty": "EC", "crv": "P-256", "use": "sig", "kid": "{{keyId}}", "x": "{{x}}", "y": "{{y}}"}]}""";
        }
    }

    public static string Encode(string text) => Base64Url.EncodeToString(Encoding.UTF8.GetBytes(text));

    /// <summary>Returns a token like that of a Kubernetes service account, which expires in 2100.</summary>
    /// <param name="changes">A JSON object with the claims to replace. Null removes a claim.</param>
    public string Sign(string changes = "{}")
    {
        JsonObject claims = new()
        {
            ["iss"] = url,
            ["aud"] = new JsonArray("cairn"),
            ["sub"] = "system:serviceaccount:shop:web",
            ["exp"] = 4_102_444_800,
            ["kubernetes.io"] = new JsonObject { ["namespace"] = "shop" },
        };
        foreach ((string name, JsonNode? value) in JsonNode.Parse(changes)!.AsObject())
        {
            claims.Remove(name);
            if (value is not null)
            {
                claims[name] = value.DeepClone();
            }
        }

        string header = $$"""{"alg": "ES256", "kid": "{{keyId}}"}""";
        string signed = $"{Encode(header)}.{Encode(claims.ToJsonString())}";
        byte[] signature = _key.SignData(Encoding.ASCII.GetBytes(signed), HashAlgorithmName.SHA256);
        return $"{signed}.{Base64Url.EncodeToString(signature)}";
    }

    public void Dispose() => _key.Dispose();
}
