using System.Buffers.Text;
using System.Text.Json;
using Microsoft.IdentityModel.JsonWebTokens;
using Microsoft.IdentityModel.Tokens;

namespace Cairn.S3.Sessions;

/// <summary>What an identity provider has asserted about its user.</summary>
/// <param name="Audience">The audience of the token that the provider is registered with.</param>
internal sealed record WebIdentity(string Subject, string Audience, IReadOnlyList<ClaimRecord> Claims);

/// <summary>The token of an OpenID Connect provider. It does no I/O, and the time is passed in.</summary>
internal sealed class WebIdentityToken
{
    /// <summary>The limit of AWS.</summary>
    private const int MaxLength = 20_000;

    /// <summary>How far the clock of a provider can be ahead.</summary>
    private const long MaxSkewMs = 5 * 60_000;

    /// <summary>With a symmetric algorithm, anyone could use a provider's public key as the secret.</summary>
    private static readonly string[] Algorithms =
    [
        SecurityAlgorithms.RsaSha256,
        SecurityAlgorithms.RsaSha384,
        SecurityAlgorithms.RsaSha512,
        SecurityAlgorithms.RsaSsaPssSha256,
        SecurityAlgorithms.RsaSsaPssSha384,
        SecurityAlgorithms.RsaSsaPssSha512,
        SecurityAlgorithms.EcdsaSha256,
        SecurityAlgorithms.EcdsaSha384,
        SecurityAlgorithms.EcdsaSha512,
    ];

    private static readonly JsonWebTokenHandler Handler = new();

    /// <summary>The library's default would cache keys for the whole process, also after their removal.</summary>
    private static readonly CryptoProviderFactory Cryptography = new() { CacheSignatureProviders = false };

    private readonly JsonWebToken _token;
    private readonly List<ClaimRecord> _claims;

    private WebIdentityToken(JsonWebToken token)
    {
        Require(
            !token.IsEncrypted && Algorithms.Contains(token.Alg),
            InvalidIdentityToken,
            "The token must be signed with RSA or ECDSA, and must not be encrypted."
        );

        _token = token;
        _claims = TokenClaims.Parse(JsonElement.Parse(Base64Url.DecodeFromChars(token.EncodedPayload)));
        ClaimedIssuer = token.Issuer;
        KeyId = token.Kid;
    }

    /// <summary>The unverified issuer. It may only be used to find a registered provider.</summary>
    public string ClaimedIssuer { get; }

    /// <summary>The ID of the key that has supposedly signed the token, or empty.</summary>
    public string KeyId { get; }

    /// <summary>Parses a token without verifying it.</summary>
    /// <exception cref="S3Exception">It is malformed or too large.</exception>
    public static WebIdentityToken Parse(string text)
    {
        Require(text.Length <= MaxLength, InvalidIdentityToken, $"A token can have {MaxLength} characters.");
        try
        {
            // Clients send the content of a file, which may end with a line break.
            return new WebIdentityToken(new JsonWebToken(text.Trim()));
        }
        catch (Exception e) when (e is not S3Exception)
        {
            // The library has no common type for the errors of its parsers.
            throw new S3Exception(InvalidIdentityToken, "The token is not a JSON Web Token.");
        }
    }

    /// <summary>Verifies the signature, the issuer, the audience and the lifetime.</summary>
    /// <param name="keys">The keys of <paramref name="provider"/>, and of no other.</param>
    /// <exception cref="S3Exception">The token is invalid or has expired.</exception>
    public async Task<WebIdentity> VerifyAsync(ProviderRecord provider, IEnumerable<SecurityKey> keys, long nowMs)
    {
        TokenValidationParameters rules = new()
        {
            ValidAlgorithms = Algorithms,
            IssuerSigningKeys = keys,
            TryAllIssuerSigningKeys = KeyId == "",
            CryptoProviderFactory = Cryptography,
            ValidIssuer = provider.Issuer,
            ValidAudiences = provider.Audiences,
            IgnoreTrailingSlashWhenValidatingAudience = false,

            // The library would use the clock of this host instead of the time of the majority.
            ValidateLifetime = false,
        };
        TokenValidationResult result = await Handler.ValidateTokenAsync(_token, rules);
        if (!result.IsValid)
        {
            throw new S3Exception(InvalidIdentityToken, DescribeFailure(result.Exception));
        }

        RequireValidAt(nowMs);
        Require(_token.Subject != "", InvalidIdentityToken, "The token lacks the claim sub.");
        string audience = _token.Audiences.First(provider.Audiences.Contains);
        return new WebIdentity(_token.Subject, audience, _claims);
    }

    private static string DescribeFailure(Exception failure) =>
        failure switch
        {
            SecurityTokenInvalidAudienceException => "The token is not for any audience of its provider.",
            SecurityTokenInvalidIssuerException => "The issuer of the token is not that of its provider.",
            _ => "The token is not signed with any key of its provider.",
        };

    private void RequireValidAt(long nowMs)
    {
        bool hasExpiry = _token.TryGetPayloadValue("exp", out long expirySeconds);
        Require(hasExpiry, InvalidIdentityToken, "The token lacks the claim exp.");
        Require(nowMs / 1000 < expirySeconds, ExpiredTokenException, "The token has expired.");

        bool isEarly =
            _token.TryGetPayloadValue("nbf", out long startSeconds) && startSeconds > (nowMs + MaxSkewMs) / 1000;
        Require(!isEarly, InvalidIdentityToken, "The token is not valid yet.");
    }
}
