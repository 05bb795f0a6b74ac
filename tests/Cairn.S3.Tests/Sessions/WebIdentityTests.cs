using System.Buffers.Text;
using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using Cairn.S3.Sessions;
using Microsoft.Extensions.Time.Testing;
using Microsoft.IdentityModel.Tokens;

namespace Cairn.S3.Tests.Sessions;

public sealed class WebIdentityTests : IDisposable
{
    private const long NowMs = 1_000_000_000_000;

    private readonly TestIssuer _issuer = new("https://a.example.com");

    private ProviderRecord Provider =>
        new()
        {
            Name = "a.example.com",
            Issuer = _issuer.Url,
            Audiences = { "cairn" },
        };

    public void Dispose() => _issuer.Dispose();

    [Theory]
    [InlineData("{}", null)]
    [InlineData("""{"aud": ["other", "cairn"], "exp": 1000000001, "nbf": 1000000100}""", null)]
    [InlineData("""{"exp": 1000000000}""", S3Error.ExpiredTokenException)]
    [InlineData("""{"exp": null}""", S3Error.InvalidIdentityToken)]
    [InlineData("""{"nbf": 1000000400}""", S3Error.InvalidIdentityToken)]
    [InlineData("""{"aud": "other"}""", S3Error.InvalidIdentityToken)]
    [InlineData("""{"aud": "cairn/"}""", S3Error.InvalidIdentityToken)]
    [InlineData("""{"aud": null}""", S3Error.InvalidIdentityToken)]
    [InlineData("""{"iss": "https://b.example.com"}""", S3Error.InvalidIdentityToken)]
    [InlineData("""{"sub": null}""", S3Error.InvalidIdentityToken)]
    [InlineData("""{"SUB": "admin"}""", S3Error.InvalidIdentityToken)]
    public async Task A_token_needs_its_issuer_an_audience_a_subject_and_a_current_lifetime(
        string claims,
        S3Error? error
    ) => Assert.Equal(error, await GetErrorAsync(_issuer.Sign(claims)));

    [Fact]
    public async Task A_token_that_its_provider_has_not_signed_is_refused()
    {
        using TestIssuer forger = new(_issuer.Url);
        string[] parts = _issuer.Sign().Split('.');
        string otherPayload = _issuer.Sign("""{"sub": "admin"}""").Split('.')[1];
        string symmetric = $"{TestIssuer.Encode("""{"alg": "HS256", "kid": "first"}""")}.{parts[1]}";
        byte[] mac = HMACSHA256.HashData(Encoding.UTF8.GetBytes(_issuer.KeySet), Encoding.UTF8.GetBytes(symmetric));
        string[] forgeries =
        [
            forger.Sign(),
            $"{parts[0]}.{otherPayload}.{parts[2]}",
            $"{parts[0]}.{parts[1]}.",
            $"{TestIssuer.Encode("""{"alg": "none"}""")}.{parts[1]}.",
            $"{symmetric}.{Base64Url.EncodeToString(mac)}",
            "a.b.c",
        ];
        foreach (string forgery in forgeries)
        {
            Assert.Equal(S3Error.InvalidIdentityToken, await GetErrorAsync(forgery));
        }
    }

    [Fact]
    public async Task Too_many_claims_are_refused_rather_than_left_out()
    {
        string groups = string.Join(',', Enumerable.Range(0, 500).Select(static i => $"\"group-{i}\""));
        Assert.Equal(S3Error.PackedPolicyTooLarge, await GetErrorAsync(_issuer.Sign($$"""{"groups": [{{groups}}]}""")));
    }

    [Theory]
    [InlineData("a.example.com", "a.example.com:groups a.example.com:k/ns a.example.com:username")]
    [InlineData("aws", "")]
    public void Claims_supply_only_the_keys_of_their_own_provider(string provider, string expected)
    {
        const string Payload =
            """{"username": "alice", "8443:sub": "x", "groups": ["a", 1, {}], "k": {"ns": "shop"}}""";
        Dictionary<string, string[]> attributes = [];
        TokenClaims.AddTo(attributes, provider, TokenClaims.Parse(JsonElement.Parse(Payload)));

        IEnumerable<string> ofProvider = attributes.Keys.Where(static key => !key.HasPrefix("jwt:"));
        Assert.Equal(expected, string.Join(' ', ofProvider.Order(StringComparer.Ordinal)));
        Assert.Equal(["a", "1"], attributes["jwt:groups"]);
    }

    [Fact]
    public async Task A_provider_is_asked_rarely_and_its_keys_outlast_an_outage_of_a_day()
    {
        FakeTimeProvider time = new();
        int requests = 0;
        bool isDown = false;
        List<string> problems = [];
        ProviderKeyCache cache = new(GetKeysAsync, (what, _) => problems.Add(what), time);

        await cache.GetAsync(Provider, "first", default);
        await cache.GetAsync(Provider, "unknown", default);
        time.Advance(TimeSpan.FromSeconds(10));
        await cache.GetAsync(Provider, "first", default);
        Assert.Equal(1, requests);

        await cache.GetAsync(Provider, "unknown", default);
        await cache.GetAsync(Provider, "another", default);
        Assert.Equal(2, requests);

        isDown = true;
        time.Advance(TimeSpan.FromHours(23));
        Assert.Single(await cache.GetAsync(Provider, "first", default));
        Assert.Contains("a.example.com", Assert.Single(problems), StringComparison.Ordinal);

        time.Advance(TimeSpan.FromHours(1));
        S3Exception failure = await Assert.ThrowsAsync<S3Exception>(() => cache.GetAsync(Provider, "first", default));
        Assert.Equal(S3Error.IDPCommunicationError, failure.Error);

        Task<SecurityKey[]> GetKeysAsync(ProviderRecord provider)
        {
            requests++;
            return isDown
                ? throw new IOException("down")
                : Task.FromResult(ProviderDiscovery.ParseKeys(_issuer.KeySet));
        }
    }

    [Fact]
    public async Task A_token_with_a_cached_key_does_not_wait_for_a_refresh_that_another_has_caused()
    {
        FakeTimeProvider time = new();
        Task<SecurityKey[]> answer = Task.FromResult(ProviderDiscovery.ParseKeys(_issuer.KeySet));
        ProviderKeyCache cache = new(_ => answer, (_, _) => { }, time);
        await cache.GetAsync(Provider, "first", default);

        answer = new TaskCompletionSource<SecurityKey[]>().Task;
        time.Advance(TimeSpan.FromSeconds(10));

        Assert.False(cache.GetAsync(Provider, "unknown", default).IsCompleted);
        Assert.True(cache.GetAsync(Provider, "first", default).IsCompletedSuccessfully);
    }

    private async Task<S3Error?> GetErrorAsync(string token)
    {
        try
        {
            await WebIdentityToken
                .Parse(token)
                .VerifyAsync(Provider, ProviderDiscovery.ParseKeys(_issuer.KeySet), NowMs);
            return null;
        }
        catch (S3Exception e)
        {
            return e.Error;
        }
    }
}
