using System.Buffers.Text;
using System.Security.Cryptography;
using Cairn.Control;
using Google.Protobuf;

namespace Cairn.S3.Sessions;

internal sealed record TemporaryCredentials(string AccessKey, string Secret, string Token, long ExpiresMs);

/// <summary>Seals sessions into their tokens, and opens those. It is thread-safe.</summary>
/// <param name="key">
/// The current service key. A token does not get to choose its key through <see cref="ServiceKeyring"/>, which also has
/// the keys that a lockout has retired, and asks the monitors for each key that it lacks.
/// </param>
internal sealed class SessionTokens(ServiceKey key)
{
    /// <summary>The limit of AWS on the policy of a session.</summary>
    public const int MaxPolicyBytes = 2048;

    /// <summary>Common proxies refuse a header or a URL of more than 8 KiB.</summary>
    private const int MaxTokenLength = 7800;

    private const int CachedSessions = 1024;
    private const int SecretBytes = 30;

    private readonly BoundedCache<Session> _sessions = new(CachedSessions);

    /// <summary>Chooses an access key and a secret for a session, and seals it.</summary>
    public TemporaryCredentials Issue(SessionRecord session)
    {
        // Tools recognize a temporary access key by this prefix.
        string accessKey = "ASIA" + RandomNumberGenerator.GetString("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567", length: 16);
        string secret = Base64Url.EncodeToString(RandomNumberGenerator.GetBytes(SecretBytes));

        SessionRecord complete = new(session) { Secret = secret };
        string token = Base64Url.EncodeToString(key.Seal(complete.ToByteArray(), GetContext(accessKey)));
        Require(
            token.Length <= MaxTokenLength,
            PackedPolicyTooLarge,
            "The policy and the claims together are too large."
        );
        return new TemporaryCredentials(accessKey, secret, token, session.ExpiresMs);
    }

    /// <summary>Opens a token. That says nothing about whether its session is still valid.</summary>
    /// <exception cref="S3Exception">The token was not issued with this access key.</exception>
    public Session Open(string accessKey, string token)
    {
        Session? cached = _sessions.Find(token);
        if (cached is not null && cached.AccessKey == accessKey)
        {
            return cached;
        }

        // Only the exact spelling is accepted, so that one session cannot fill the cache.
        bool isWellFormed = token.Length <= MaxTokenLength && Base64Url.IsValid(token);
        byte[] sealedSession = isWellFormed ? Base64Url.DecodeFromChars(token) : [];
        bool isCanonical = Base64Url.EncodeToString(sealedSession) == token;
        byte[]? content = isCanonical ? key.TryUnseal(sealedSession, GetContext(accessKey)) : null;
        Require(content is not null, InvalidToken, "The session token is invalid, or belongs to another access key.");

        return _sessions.Add(token, new Session(accessKey, SessionRecord.Parser.ParseFrom(content)));
    }

    private static string GetContext(string accessKey) => $"session {accessKey}";
}
