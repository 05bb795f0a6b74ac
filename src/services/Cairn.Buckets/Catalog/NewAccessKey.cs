using System.Security.Cryptography;

namespace Cairn.Buckets.Catalog;

/// <summary>An access key that is to be added to a user. It is not a record, so that it never prints its secret.</summary>
/// <param name="id">3 to 128 letters, digits and characters from ._-@+.</param>
/// <param name="secret">16 to 128 printable ASCII characters.</param>
public sealed class NewAccessKey(string id, string secret, SecretSealer seal)
{
    private const string IdAlphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
    private const int IdLength = 20;
    private const string SecretAlphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    private const int SecretLength = 40;

    private const int MinSecretLength = 16;

    /// <summary>MinIO accepts secrets of this length.</summary>
    private const int MinShortSecretLength = 8;

    private const int MaxLength = 128;

    public string Id => id;

    /// <summary>A policy that must allow each request too, or empty.</summary>
    public string Restriction { get; init; } = "";

    /// <summary>A few words on the restriction, for listings.</summary>
    public string RestrictionSummary { get; init; } = "";

    /// <summary>When it expires, in milliseconds since the Unix epoch, or 0 for never.</summary>
    public long ExpiresMs { get; init; }

    public bool IsInactive { get; init; }

    /// <summary>The access key that creates it through the IAM API, or empty.</summary>
    public string CreatedBy { get; init; } = "";

    /// <summary>Whether 8 characters suffice for the secret. One signed request lets anyone guess at it offline.</summary>
    public bool AllowsShortSecret { get; init; }

    /// <summary>When the original of a restored key was created, or 0 for now.</summary>
    internal long CreatedMs { get; init; }

    public static string GenerateId() => RandomNumberGenerator.GetString(IdAlphabet, IdLength);

    public static string GenerateSecret() => RandomNumberGenerator.GetString(SecretAlphabet, SecretLength);

    /// <summary>Validates the ID and the secret, and returns the record without its ID and its lockout.</summary>
    internal AccessKeyRecord CreateRecord(string user)
    {
        // The other characters separate the fields of the Authorization header.
        bool isValidId =
            id.Length is >= 3 and <= MaxLength
            && id.All(static c => char.IsAsciiLetterOrDigit(c) || "._-@+".Contains(c, StringComparison.Ordinal));
        IdentityRules.Require(isValidId, "An access key is 3 to 128 letters, digits and characters from ._-@+.");

        bool isPrintable = !secret.AsSpan().ContainsAnyExceptInRange('!', '~');
        int minLength = AllowsShortSecret ? MinShortSecretLength : MinSecretLength;
        IdentityRules.Require(
            isPrintable && secret.Length >= minLength && secret.Length <= MaxLength,
            "A secret key is 16 to 128 ASCII characters without spaces, or 8 to 128 with --allow-short-secret."
        );

        AccessKeyRecord key = AccessKeySecrets.CreateRecord(id, user, secret, seal);
        key.Restriction = Restriction;
        key.RestrictionSummary = RestrictionSummary;
        key.ExpiresMs = ExpiresMs;
        key.CreatedMs = CreatedMs;
        key.IsInactive = IsInactive;
        key.CreatedBy = CreatedBy;
        return key;
    }
}
