using Cairn.Objects;
using Cairn.Pg.Log;

namespace Cairn.Pg.Storage;

/// <summary>Rebuilds a PG's log from the entries that are read from the store, in order.</summary>
internal sealed class StoredLogBuilder(Eversion head, FastInfo info)
{
    private readonly List<LogEntry> _entries = [];
    private readonly List<DupEntry> _dups = [];

    public Eversion Head { get; private set; } = head;

    public FastInfo Info { get; private set; } = info;

    public void Add(DupEntry dup) => _dups.Add(dup);

    public void Add(LogEntry entry) => _entries.Add(entry);

    /// <summary>Adds a write's entry. If it is the newest so far, the info that was stored with it applies.</summary>
    public void AddWriteEntry(LogEntry entry, in FastInfo info)
    {
        Add(entry);
        if (entry.Version > Head)
        {
            Head = entry.Version;
            Info = info;
        }
    }

    /// <summary>Builds the segment. Call it after all entries have been added.</summary>
    public LogSegment ToSegment()
    {
        // A trimmed entry stays in the store unchanged, and serves as a dup until that is trimmed too.
        int firstUntrimmed = _entries.FindIndex(entry => entry.Version > Info.Tail);
        int trimmedCount = firstUntrimmed < 0 ? _entries.Count : firstUntrimmed;
        for (int i = 0; i < trimmedCount; i++)
        {
            _dups.Add(_entries[i].ToDup());
        }

        _dups.Sort(static (a, b) => a.Version.CompareTo(b.Version));

        List<LogEntry> untrimmed = _entries.GetRange(trimmedCount, _entries.Count - trimmedCount);
        return new LogSegment(Info.Tail, Head, untrimmed, _dups);
    }
}
