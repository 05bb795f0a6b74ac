using Cairn.Maps;
using Cairn.Maps.Losses;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Volumes;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Faults;
using Cairn.Simulation.Volumes;

namespace Cairn.Simulation.VolumeLosses;

/// <summary>
/// Changes the models of the volumes in the order of the monitors' log. A command's reply would not show whether it has
/// taken effect before or after a loss, and a command that fails may still take effect.
/// </summary>
internal sealed class CatalogObserver
{
    private const ulong CurrentContent = 0;

    private readonly SimCluster _simCluster;
    private readonly List<TrackedVolume> _volumes = [];
    private readonly List<Expectation> _expectations = [];

    /// <summary>The last time at which an unacknowledged loss has named a volume with each name.</summary>
    private readonly Dictionary<string, long> _lastNamedUs = [];

    /// <summary>The names of the volumes that the unacknowledged losses have named so far.</summary>
    private readonly HashSet<string> _named = [];

    public CatalogObserver(SimCluster simCluster, PermanentLossFault fault)
    {
        _simCluster = simCluster;
        simCluster.Monitor.Committed += (_, _, _) => OnCommitted();
        fault.Accepted += OnAccepted;
        fault.Acknowledged += OnAcknowledged;
    }

    public VolumeCatalog Catalog => _simCluster.Monitor.State.Volumes;

    /// <summary>The number of commands that have accepted a loss.</summary>
    public int Losses { get; private set; }

    private OsdMap Map => _simCluster.Monitor.Map;

    /// <summary>Returns the name of a volume, or the one that it will have if it is the destination of a move.</summary>
    public static string GetName(CatalogVolume volume) => volume.Record.Job?.MoveSource?.Name ?? volume.Record.Name;

    public CatalogVolume Get(TrackedVolume volume) => Catalog.Find(volume.Key)!;

    /// <summary>Finds a volume that is not in the trash, and has no unfinished job.</summary>
    public CatalogVolume? FindComplete(long pool, string name)
    {
        string? id = Catalog.Pools.GetValueOrDefault(pool)?.Names.GetValueOrDefault(name);
        CatalogVolume? volume = id is null ? null : Catalog.Find(new VolumeKey(pool, id));
        return volume?.Record.Job is null ? volume : null;
    }

    /// <summary>Lists the snapshots that have a name and are not hidden, oldest first.</summary>
    public List<SnapshotRecord> ListSnapshots(CatalogVolume volume) =>
        [.. ListSnapshotIds(volume).Select(volume.GetSnapshot).Where(static s => !s.Temporary && s.Name.Length > 0)];

    public SnapshotRecord GetSnapshot(TrackedVolume volume, string name) =>
        ListSnapshots(Get(volume)).Single(snapshot => snapshot.Name == name);

    /// <param name="snapshot">The name of a snapshot, or null for the volume itself.</param>
    public ContentModel GetContent(TrackedVolume volume, string? snapshot) =>
        snapshot is null ? volume.Content : volume.Snapshots[GetOriginalId(GetSnapshot(volume, snapshot))];

    public bool HasClones(TrackedVolume volume) => ListSnapshotIds(Get(volume)).Any(id => HasClones(volume, id));

    public bool HasClones(TrackedVolume volume, ulong snapshot) => !Catalog.GetChildren(volume.Key, snapshot).IsEmpty;

    /// <summary>Whether <c>cairn loss ls</c> would have listed a volume with this name at any time since then.</summary>
    public bool WasNamed(string name, long sinceUs) =>
        _named.Contains(name) || _lastNamedUs.GetValueOrDefault(name, -1) >= sinceUs;

    public TrackedVolume Track(CatalogVolume volume, ContentModel content)
    {
        TrackedVolume tracked = new(volume.Key, volume.Record.Name, content);
        _volumes.Add(tracked);
        return tracked;
    }

    /// <summary>Runs an action after the first log entry that makes a condition true, until the result is disposed.</summary>
    public IDisposable Expect(Func<bool> isCommitted, Action apply)
    {
        Expectation expectation = new(_expectations, isCommitted, apply);
        _expectations.Add(expectation);
        return expectation;
    }

    private static ulong GetOriginalId(SnapshotRecord snapshot) =>
        snapshot.Original == 0 ? snapshot.Snapshot : snapshot.Original;

    private void OnCommitted()
    {
        foreach (TrackedVolume volume in _volumes)
        {
            volume.Key = Catalog.Follow(volume.Key);
        }

        _volumes.RemoveAll(volume => Catalog.Find(volume.Key) is null);
        foreach (Expectation expectation in _expectations.FindAll(static e => e.IsCommitted()))
        {
            expectation.Apply();
            expectation.Dispose();
        }

        foreach (TrackedVolume volume in _volumes)
        {
            CaptureNewSnapshots(volume);
        }

        FindNamedVolumes();
    }

    private void CaptureNewSnapshots(TrackedVolume volume)
    {
        CatalogVolume entry = Get(volume);
        IEnumerable<ulong> ids = ListSnapshotIds(entry).Select(entry.GetSnapshot).Select(GetOriginalId);
        foreach (ulong id in ids.Where(id => !volume.Snapshots.ContainsKey(id)))
        {
            volume.Snapshots[id] = volume.Content.Copy();
        }
    }

    /// <summary>A loss also names the clones that are created before it is acknowledged.</summary>
    private void FindNamedVolumes()
    {
        foreach (CatalogVolume volume in Catalog.Pools.Values.SelectMany(static pool => pool.Volumes.Values))
        {
            if (Map.Losses.IsUnacknowledged(volume.Record.LastLossEpoch))
            {
                _named.Add(GetName(volume));
            }
        }
    }

    private void OnAccepted(IReadOnlyList<LossRecord> records)
    {
        Losses++;
        LossScope losses = new(records);
        foreach (TrackedVolume volume in _volumes)
        {
            CatalogVolume entry = Get(volume);
            VolumeLossMapper mapper = CreateMapper(losses, entry);
            Lose(volume.Content, mapper.ListRanges(CurrentContent), $"{volume}");
            foreach (SnapshotRecord snapshot in ListSnapshotIds(entry).Select(entry.GetSnapshot))
            {
                ContentModel content = volume.Snapshots[GetOriginalId(snapshot)];
                Lose(content, mapper.ListRanges(snapshot.Snapshot), $"{volume}@{snapshot.Label}");
            }
        }
    }

    private void Lose(ContentModel content, List<LostRange> ranges, string label)
    {
        List<int> named = [];
        foreach (LostRange range in ranges)
        {
            _simCluster.Trace($"loss: names {label}, blocks {Blocks.Count(range.Offset)}+{Blocks.Count(range.Length)}");
            named.AddRange(Enumerable.Range(Blocks.Count(range.Offset), Blocks.Count(range.Length)));
        }

        // An unfinished import or restore may have enlarged the volume, whose model has its previous size until that is complete.
        content.Lose(named.FindAll(block => block < content.Size));
    }

    private void OnAcknowledged()
    {
        foreach (string name in _named)
        {
            _lastNamedUs[name] = _simCluster.Events.NowUs;
        }

        _named.Clear();
    }

    private VolumeLossMapper CreateMapper(LossScope losses, CatalogVolume volume)
    {
        List<VolumeRecord> ancestors = [];
        VolumeParent? parent = volume.Record.Parent;
        while (parent is not null)
        {
            VolumeRecord ancestor = Catalog.Find(new VolumeKey(parent.Pool, parent.Id))!.Record;
            ancestors.Add(ancestor);
            parent = ancestor.Parent;
        }

        return new VolumeLossMapper(losses, volume.Pool, volume.Record, ancestors);
    }

    private IEnumerable<ulong> ListSnapshotIds(CatalogVolume volume) =>
        Map.GetSnapshots(volume.Pool, VolumeNamespace.GetName(volume.Record.Id)).All.Select(static s => s.Id);

    private sealed class Expectation(List<Expectation> pending, Func<bool> isCommitted, Action apply) : IDisposable
    {
        public Func<bool> IsCommitted => isCommitted;

        public Action Apply => apply;

        public void Dispose() => pending.Remove(this);
    }
}
