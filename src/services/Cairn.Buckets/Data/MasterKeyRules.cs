using System.Text.RegularExpressions;

namespace Cairn.Buckets.Data;

/// <summary>The form of the keys for SSE-S3, which are secrets of the gateways in the monitors.</summary>
public static partial class MasterKeyRules
{
    public const string NamePrefix = "sse-s3/";

    public const int KeyBytes = 32;

    /// <summary>
    /// The number of keys beyond which a restore stores no more. A cluster gains one for each lockout, and the monitors
    /// accept ten times as many, so that a forged backup cannot take the room for the gateways' next key.
    /// </summary>
    public const int MaxKeysAfterRestore = 1000;

    /// <summary>Returns why a key from a backup must not be stored, or null if it may be.</summary>
    /// <param name="storedCount">The number of secrets that the gateways have.</param>
    public static string? FindRestoreRefusal(string name, int valueBytes, int storedCount)
    {
        if (!NamePattern().IsMatch(name) || valueBytes != KeyBytes)
        {
            return "no gateway has created it";
        }

        return storedCount >= MaxKeysAfterRestore ? $"the gateways would have over {MaxKeysAfterRestore} keys" : null;
    }

    [GeneratedRegex($@"^{NamePrefix}[a-z0-9]{{1,32}}\z")]
    private static partial Regex NamePattern();
}
