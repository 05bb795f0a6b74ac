using System.Text;

namespace Cairn.Buckets.Catalog;

/// <summary>Encrypts a secret with the service key of S3, so that it can be read only in the same context.</summary>
public delegate byte[] SecretSealer(byte[] secret, string context);

/// <summary>Reverses <see cref="SecretSealer"/>, or returns null if the secret is damaged or its key is lost.</summary>
public delegate ValueTask<byte[]?> SecretUnsealer(
    ReadOnlyMemory<byte> sealedSecret,
    string context,
    CancellationToken token
);

/// <summary>The secrets of access keys. The catalog contains them sealed, so reading the pool reveals none.</summary>
public static class AccessKeySecrets
{
    /// <summary>Returns the secret of an access key, or null if it is unreadable.</summary>
    public static async ValueTask<string?> TryReadAsync(
        string id,
        AccessKeyRecord key,
        SecretUnsealer unseal,
        CancellationToken token
    )
    {
        // A record of release 0.1 remains usable until it has been converted.
        if (IsPlain(key))
        {
            return key.PlainSecret;
        }

        byte[]? secret = await unseal(key.SealedSecret.Memory, GetContext(id, key.User), token);
        return secret is null ? null : Encoding.UTF8.GetString(secret);
    }

    /// <summary>Returns the commands that make an access key with an unreadable secret usable again.</summary>
    public static string FormatRemedy(string id, string user)
    {
        // A writer of the pool can put any text into a record, and an administrator pastes these commands into a shell.
        string safeId = IsPlainWord(id) ? id : "KEY";
        string safeUser = IsPlainWord(user) ? user : "USER";
        return $"verify that the key belongs to {safeUser}, run 'cairn s3 key rm {safeUser} {safeId}', and then "
            + $"'cairn s3 key import {safeUser} {safeId}' with the user's copy of the secret, "
            + $"or 'cairn s3 key create {safeUser}'";
    }

    /// <summary>Returns the command that removes an access key that is revoked.</summary>
    public static string FormatRemoval(string id, string user)
    {
        string safeId = IsPlainWord(id) ? id : "KEY";
        string safeUser = IsPlainWord(user) ? user : "USER";
        return "it is refused, because it predates a lockout or was written to the pool directly; "
            + $"run 'cairn s3 key rm {safeUser} {safeId}'";
    }

    internal static AccessKeyRecord CreateRecord(string id, string user, string secret, SecretSealer seal)
    {
        byte[] sealedSecret = seal(Encoding.UTF8.GetBytes(secret), GetContext(id, user));
        return new AccessKeyRecord { User = user, SealedSecret = ByteString.CopyFrom(sealedSecret) };
    }

    internal static bool IsPlain(AccessKeyRecord key) => key.PlainSecret.Length > 0;

    /// <summary>Whether two records of one ID are the same key, rather than a removed key and its successor.</summary>
    internal static bool IsSameKey(AccessKeyRecord earlier, AccessKeyRecord later) =>
        earlier.Equals(later) || (IsPlain(earlier) && later.IsConverted);

    private static bool IsPlainWord(string text) =>
        text.Length > 0 && text.All(static c => char.IsAsciiLetterOrDigit(c) || "._-@+=".Contains(c));

    private static string GetContext(string id, string user) => $"access key {id} of {user}";
}
