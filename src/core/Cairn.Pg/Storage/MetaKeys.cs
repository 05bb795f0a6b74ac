using System.Globalization;
using System.Text;
using Cairn.Objects;

namespace Cairn.Pg.Storage;

/// <summary>
/// The keys of a PG's metadata in its collection. They are ASCII, and those of objects sort by hash.
/// </summary>
internal static class MetaKeys
{
    /// <summary>The key of the complete info, which is written at new intervals and activations.</summary>
    public const string Info = "info";

    /// <summary>
    /// The log's head and the fields that change with every write, as of the last change to the log that was not a
    /// write.
    /// </summary>
    public const string FastInfo = "info.fast";

    public const string PastIntervals = "intervals";

    /// <summary>The key of a split child's parent and the epoch of the split.</summary>
    public const string SplitOrigin = "split.origin";

    /// <summary>The scrub findings. The key is absent if scrubs never found anything.</summary>
    public const string ScrubFindings = "scrub";

    /// <summary>
    /// The summary of the requests that the log no longer tracks. The key is absent if it still tracks all of them.
    /// </summary>
    public const string RequestFloors = "floors";

    /// <summary>The key under which release 0.1 stored the ages of the requests that its log had dropped.</summary>
    public const string LegacyRequestAges = "forgotten";

    /// <summary>The length of the longest key that the store accepts (TransactionValidator.MaxNameLength).</summary>
    private const int MaxKeyLength = 5440;

    private const string MissingPrefix = "missing.";

    private const string TempPrefix = "temp.";

    /// <summary>The range of the keys of all missing objects. The slash is the character after the period.</summary>
    public static (string From, string To) AllMissing => (MissingPrefix, "missing/");

    /// <summary>The range of the keys of all objects that have a temporary copy.</summary>
    public static (string From, string To) AllTemp => (TempPrefix, "temp/");

    public static string GetMissingKey(ObjectId id) => GetObjectKey(MissingPrefix, id);

    public static string GetTempKey(ObjectId id) => GetObjectKey(TempPrefix, id);

    private static string GetObjectKey(string prefix, ObjectId id)
    {
        var key = new StringBuilder(prefix, capacity: 64);
        key.Append(CultureInfo.InvariantCulture, $"{id.SortHash:x8}.");
        AppendEscaped(key, id.Namespace);
        key.Append('/');
        AppendEscaped(key, id.Name);
        key.Append(CultureInfo.InvariantCulture, $"@{id.Snapshot:x}");
        if (key.Length <= MaxKeyLength)
        {
            return key.ToString();
        }

        // Escaping can triple the length of a name, whereas hexadecimal digits only double it, which always fits.
        // Shorter keys stay escaped, because release 0.1 has stored them that way.
        return $"{prefix}{id.SortHash:x8}#{ToHex(id.Namespace)}/{ToHex(id.Name)}@{id.Snapshot:x}";
    }

    private static string ToHex(string name) => Convert.ToHexStringLower(OmapKeyEncoding.GetBytes(name));

    private static void AppendEscaped(StringBuilder key, string text)
    {
        foreach (byte b in Encoding.UTF8.GetBytes(text))
        {
            char character = (char)b;
            if (char.IsAsciiLetterOrDigit(character) || character is '-' or '_' or '.')
            {
                key.Append(character);
            }
            else
            {
                key.Append(CultureInfo.InvariantCulture, $"%{b:x2}");
            }
        }
    }
}
