using Cairn.Buckets.Events;
using Cairn.Common;

namespace Cairn.Buckets.Index;

/// <summary>
/// A snapshot of some entries of one key, and the changes to them. It does no I/O. Reading an entry that is not in the
/// snapshot adds it to <see cref="Missing"/>, and the caller then repeats the decision on a larger snapshot.
/// </summary>
internal sealed class KeyTransaction(string key)
{
    private readonly SortedDictionary<string, StoredEntry> _snapshot = new(StringComparer.Ordinal);
    private readonly SortedDictionary<string, StoredEntry> _changes = new(StringComparer.Ordinal);

    public string Key => key;

    /// <summary>The <see cref="ShardHeader.EventEra"/> of the shard from which the snapshot was read.</summary>
    public ulong EventEra { get; set; }

    /// <summary>The events that the changes include, or null if there are none.</summary>
    public EventBatch? Events { get; private set; }

    /// <summary>The names of the entries that have been read but are not in the snapshot.</summary>
    public List<string> Missing { get; } = [];

    /// <summary>The garbage entries that the changes add.</summary>
    public List<DiscardedData> Discarded { get; } = [];

    public bool HasChanges => _changes.Count > 0;

    /// <summary>Whether the changes add, modify or remove a version.</summary>
    public bool ChangesVersions =>
        _changes.Keys.Any(static name => (Space)name[0] is Space.Current or Space.Marker or Space.Noncurrent);

    /// <summary>What the changes add to the usage of the shard.</summary>
    public BucketUsage Delta
    {
        get
        {
            BucketUsage delta = default;
            foreach ((string name, StoredEntry changed) in _changes)
            {
                delta += changed.GetUsage(name);
                if (_snapshot.TryGetValue(name, out StoredEntry old))
                {
                    delta -= old.GetUsage(name);
                }
            }

            return delta;
        }
    }

    /// <summary>Returns whether the changes hand a blob over to the garbage collector.</summary>
    public bool Discards(string blobId) => Discarded.Exists(data => data.Id == blobId);

    /// <summary>Adds the entry by which followers find the key, unless it is up to date.</summary>
    public void RecordChange(ulong generation)
    {
        ChangeRecord? recorded = Get(Space.Change)?.Change;
        if (recorded?.Generation != generation)
        {
            Set(Space.Change, suffix: "", new IndexEntry { Change = new ChangeRecord { Generation = generation } });
        }
    }

    /// <summary>Undoes <see cref="RecordChange"/>, and returns whether that had added an entry.</summary>
    public bool TryOmitChangeRecord() => _changes.Remove(IndexNames.Format(Space.Change, key));

    /// <summary>Reads the key's counter of events, like <see cref="Get"/>.</summary>
    public ulong GetEventCount() => GetByName(EventBatch.GetCounterName(key))?.EventCount ?? 0;

    /// <summary>Adds the entries of events to the changes. The commit then also advances the key's counter.</summary>
    public void AddEvents(EventBatch batch)
    {
        Invariant.Require(Events is null, $"one commit to key '{key}' would have two sequencers");
        Events = batch;
        foreach (QueuedEvent queued in batch.Events)
        {
            Set(Space.Event, queued.EntrySuffix, new IndexEntry { Event = queued.Record });
        }
    }

    /// <summary>Undoes <see cref="AddEvents"/>, and returns the events that the commit will lack.</summary>
    public EventBatch OmitEvents()
    {
        EventBatch? omitted = Events;
        Invariant.Require(omitted is not null, $"the commit to key '{key}' has no events to omit");
        foreach (QueuedEvent queued in omitted.Events)
        {
            _changes.Remove(queued.EntryName);
        }

        Events = null;
        return omitted;
    }

    /// <summary>Adds an entry to the snapshot. An empty value means that it does not exist.</summary>
    public void Load(string name, ReadOnlyMemory<byte> raw)
    {
        IndexEntry? entry = raw.IsEmpty ? null : IndexEntry.Parser.ParseFrom(raw.Span);
        _snapshot[name] = new StoredEntry(raw, entry);
    }

    /// <summary>
    /// Reads the snapshot, regardless of changes. The noncurrent version without a suffix is the newest one.
    /// </summary>
    public IndexEntry? Get(Space space, string suffix = "") => GetByName(IndexNames.Format(space, key, suffix));

    /// <summary>Sets an entry that has been read or is known not to exist. Null removes it.</summary>
    public void Set(Space space, string suffix, IndexEntry? entry)
    {
        string name = IndexNames.Format(space, key, suffix);
        Invariant.Require(
            entry is null || BelongsIn(space, entry),
            $"an entry of key '{key}' is not of the kind that the space {space} stores"
        );

        _changes[name] = new StoredEntry(entry?.ToByteArray(), entry);
    }

    /// <summary>
    /// Adds the steps that apply the changes if the snapshot is still current. The last one returns the shard's weight.
    /// </summary>
    public ObjectOperation AddTo(ObjectOperation operation)
    {
        RequireCommittable();
        AddComparisons(operation);
        AddChanges(operation);
        return Delta.AddTo(operation);
    }

    private static bool BelongsIn(Space space, IndexEntry entry) =>
        space switch
        {
            Space.Current => entry.Object is { IsDeleteMarker: false },
            Space.Marker => entry.Object is { IsDeleteMarker: true },
            Space.Noncurrent => entry.Object is not null,
            Space.Upload => entry.Upload is not null,
            Space.Part => entry.Part is not null,
            Space.Garbage => entry.Garbage is not null,
            Space.Change => entry.Change is not null,
            Space.Event => entry.Event is not null,
            _ => false,
        };

    /// <summary>
    /// Returns whether a change is valid only if its entry has been read. The other changes can take their names from
    /// the IDs in stored records, so a damaged record could make them refer to any entry.
    /// </summary>
    private static bool NeedsRead(Space space, StoredEntry changed) =>
        space switch
        {
            Space.Noncurrent => false,
            Space.Garbage or Space.Upload or Space.Event => changed.Entry is null,
            _ => true,
        };

    private IndexEntry? GetByName(string name)
    {
        if (!_snapshot.TryGetValue(name, out StoredEntry found))
        {
            Missing.Add(name);
            return null;
        }

        return found.Entry;
    }

    /// <summary>
    /// Checks that each changed entry has been read where that is required, because the commit detects conflicts only
    /// on entries that were read. It also checks that at most one latest version is written.
    /// </summary>
    private void RequireCommittable()
    {
        // Missing lists the entries that the change asked for, but that had not been loaded from the shard.
        Invariant.Require(Missing.Count == 0, $"a change to key '{key}' is based on an incomplete snapshot");

        int latestVersions = 0;
        foreach ((string name, StoredEntry changed) in _changes)
        {
            // The first character of a name is its space, which is the kind of the entry.
            Space space = (Space)name[0];
            Invariant.Require(
                !NeedsRead(space, changed) || _snapshot.ContainsKey(name),
                $"an entry of key '{key}' in the space {space} is changed without having been read"
            );

            // The latest version is either an object (Current) or a delete marker. A null Entry is a removal.
            if (space is Space.Current or Space.Marker && changed.Entry is not null)
            {
                latestVersions++;
            }
        }

        Invariant.Require(latestVersions <= 1, $"key '{key}' would have both a current version and a delete marker");
    }

    /// <summary>Adds the steps that fail the operation if an entry of the snapshot has changed.</summary>
    private void AddComparisons(ObjectOperation operation)
    {
        // This name only stands for the newest noncurrent version. It needs no comparison, because a newer one cannot
        // appear without a change to the latest version.
        string newestName = IndexNames.Format(Space.Noncurrent, key);
        foreach ((string name, StoredEntry read) in _snapshot)
        {
            if (name != newestName)
            {
                operation.CompareOmap(name, ValueComparison.Equal, read.Raw);
            }
        }
    }

    /// <summary>Adds the steps that remove and write the changed entries.</summary>
    private void AddChanges(ObjectOperation operation)
    {
        List<string> removed = [];
        List<KeyValuePair<string, ReadOnlyMemory<byte>>> written = [];
        foreach ((string name, StoredEntry changed) in _changes)
        {
            if (changed.Entry is null)
            {
                removed.Add(name);
            }
            else
            {
                written.Add(KeyValuePair.Create(name, changed.Raw));
            }
        }

        // The counter belongs to the shard. It has no weight, so that it cannot prevent a merge.
        if (Events is not null)
        {
            written.Add(
                new(EventBatch.GetCounterName(key), new IndexEntry { EventCount = Events.Count }.ToByteArray())
            );
        }

        if (removed.Count > 0)
        {
            operation.RemoveOmapKeys(removed);
        }

        operation.SetOmap(written);
    }

    /// <summary>A new garbage entry.</summary>
    /// <param name="Id">The suffix of the entry.</param>
    /// <param name="Bytes">The size of its data.</param>
    public readonly record struct DiscardedData(string Id, GarbageRecord Garbage, long Bytes);

    /// <summary>An entry in serialized and in parsed form. The two are empty and null if it does not exist.</summary>
    private readonly record struct StoredEntry(ReadOnlyMemory<byte> Raw, IndexEntry? Entry)
    {
        public BucketUsage GetUsage(string name) => BucketUsage.Of(name, Raw.Length, Entry);
    }
}
