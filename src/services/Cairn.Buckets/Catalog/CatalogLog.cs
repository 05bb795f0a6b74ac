using System.Globalization;
using System.Text;

namespace Cairn.Buckets.Catalog;

/// <summary>The names of the entries that one transaction has set or removed.</summary>
internal readonly record struct LoggedChange(string Position, IReadOnlyList<string> Names);

/// <summary>
/// The format of the catalog's log, from which mirrors and caches learn what has changed. Each transaction adds one
/// entry under a new position, and stores that position as the head. It does no I/O.
/// </summary>
/// <remarks>
/// A position is a sequence number and a random suffix in hexadecimal digits, so positions sort in the order of their
/// commits, and none is used twice even after a rollback. It is empty if nothing has been logged, as in release 0.1.
/// Only the oldest entries are ever removed, so a log that has an entry also has all later ones.
/// </remarks>
internal static class CatalogLog
{
    /// <summary>The entry with the last position. In a mirror, it has the <see cref="MirrorHeader"/> instead.</summary>
    public const string Head = "#head";

    /// <summary>The prefix of the log's entries, and so the start of their range.</summary>
    public const string Start = "#log/";

    /// <summary>The first name after the log's entries.</summary>
    public const string End = "#log0";

    /// <summary>The number of sequence numbers that the log covers. One operation can remove 1,024 entries.</summary>
    public const int Length = 1000;

    private const int SequenceDigits = 16;
    private const int RandomDigits = 8;

    /// <summary>Whether an entry belongs to the log, and so is not copied to mirrors.</summary>
    public static bool IsLogEntry(string name) => name.StartsWith('#');

    /// <summary>Whether a text is a position. A sequence number that could overflow is not accepted.</summary>
    public static bool IsPosition(string text)
    {
        if (text.Length == 0)
        {
            return true;
        }

        return text.Length == SequenceDigits + RandomDigits && text[0] == '0' && text.All(char.IsAsciiHexDigitLower);
    }

    public static bool IsAtLeast(string position, string other) => string.CompareOrdinal(position, other) >= 0;

    public static long GetSequence(string position) =>
        position.Length == 0 ? 0 : Convert.ToInt64(position[..SequenceDigits], fromBase: 16);

    public static string FormatSequence(long sequence) => sequence.ToString("x16", CultureInfo.InvariantCulture);

    /// <param name="randomId">At least eight random hexadecimal digits.</param>
    public static string FormatPosition(long sequence, string randomId) =>
        FormatSequence(sequence) + randomId[..RandomDigits];

    /// <summary>Starts a read whose first step gets the entry <see cref="Head"/>.</summary>
    public static ObjectOperation CreateHeadRead() => new ObjectOperation().GetOmapKeys([Head]);

    /// <summary>Returns what <see cref="CreateHeadRead"/> has read, which is empty if the entry is missing.</summary>
    public static ReadOnlyMemory<byte> GetRawHead(OperationResult result) =>
        result.Steps[0].Entries is [var head] ? head.Value : default;

    /// <summary>Returns the position in a head. One that a thief has damaged counts as missing.</summary>
    public static string ParseHead(ReadOnlyMemory<byte> raw)
    {
        string text = Encoding.ASCII.GetString(raw.Span);
        return IsPosition(text) ? text : "";
    }

    /// <summary>Adds a step that reads the log's entry at a position, and up to <paramref name="max"/> later ones.</summary>
    public static void ReadSince(ObjectOperation read, string position, int max)
    {
        // The sequence number alone sorts just before the position.
        OmapQuery query = new() { Prefix = Start, After = Start + FormatSequence(GetSequence(position)) };
        read.GetOmapRange(query, max + 1);
    }

    /// <summary>Returns the first changes after a position, from the result of <see cref="ReadSince"/>.</summary>
    /// <param name="head">The head as of the same read.</param>
    /// <returns>
    /// No changes if the position is the head. Null if the log does not lead from the position to the head, because the
    /// position is too old or belongs to another history.
    /// </returns>
    public static List<LoggedChange>? ParseSince(StepOutput page, string position, string head)
    {
        if (position == head)
        {
            return [];
        }

        if (page.Entries.Count < 2 || page.Entries[0].Key != Start + position)
        {
            return null;
        }

        List<LoggedChange> changes = [];
        foreach ((string name, ReadOnlyMemory<byte> raw) in page.Entries.Skip(1))
        {
            string next = name[Start.Length..];
            CatalogLogRecord? record = TryParse<CatalogLogRecord>(raw);
            if (record is null || !IsPosition(next) || !IsAtLeast(head, next))
            {
                return null;
            }

            changes.Add(new LoggedChange(next, record.Names));
        }

        return changes;
    }

    /// <summary>Parses a record, or returns null if it is damaged.</summary>
    public static T? TryParse<T>(ReadOnlyMemory<byte> raw)
        where T : class, IMessage, new()
    {
        try
        {
            T record = new();
            record.MergeFrom(raw.Span);
            return record;
        }
        catch (InvalidProtocolBufferException)
        {
            return null;
        }
    }
}
