using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Secrets;
using Cairn.Monitor.State.Sessions;
using Cairn.Monitor.State.Volumes;
using Google.Protobuf;

namespace Cairn.Monitor.State.Rescue;

/// <summary>
/// The starting state of a monitor that replaces lost ones: what remains of their state, and the newest map that any
/// OSD has. The map takes precedence, because OSDs and clients have acted on it. They therefore continue without a
/// restart, and nothing that was created in the meantime is deleted.
/// </summary>
public sealed class MonitorRecoveryPlan
{
    /// <summary>
    /// An upper bound on the membership changes that the lost monitors may have made. The new monitor map must have a
    /// higher version than theirs.
    /// </summary>
    private const uint MaxMembershipChanges = 1000;

    /// <summary>
    /// An upper bound on the snapshots that the lost monitors may have created after this map. Clones and snapshot
    /// names refer to snapshot IDs, so a reused ID would expose data from another point in time.
    /// </summary>
    private const ulong MaxUnknownSnapshots = 1_000_000;

    /// <summary>
    /// Cluster time lags behind Unix time by all periods in which no monitor was running, plus any clock errors. If it
    /// is unknown, it restarts this long before the earliest expiry in the map. A blocklist entry may then last longer,
    /// but it must not expire early, and the trash must not be purged early.
    /// </summary>
    private const long MaxClockLagMs = 30L * 86_400_000;

    private readonly MonitorState _saved;

    private MonitorRecoveryPlan(MonitorState saved, RecoveredMaps? osdMaps, bool isDivergent)
    {
        _saved = saved;
        OsdMaps = osdMaps;
        IsDivergent = isDivergent;
    }

    /// <summary>Whether the OSDs' maps belong to a different history than the saved state.</summary>
    public bool IsDivergent { get; }

    /// <summary>
    /// Whether the cluster time is lost, so that blocklist entries and the trash may expire up to 30 days late.
    /// </summary>
    public bool IsClockLost => _saved.Map is null || IsDivergent;

    /// <summary>The maps of an OSD that the recovery continues from, or null if the saved state is newer.</summary>
    public RecoveredMaps? OsdMaps { get; }

    /// <summary>The map to continue from.</summary>
    public OsdMap Map => OsdMaps?.Newest ?? _saved.Map!;

    /// <summary>
    /// The clients that stored a secret after the state was saved, and the services whose key it lacks.
    /// </summary>
    public string[] ClientsWithLostSecrets
    {
        get
        {
            var lostUpdates = Map.Encryption.SecretUpdates.Except(_saved.Map?.Encryption.SecretUpdates ?? []);
            IEnumerable<string> outdated = lostUpdates.Select(static update => update.Key);
            IEnumerable<string> keyless = ServiceKeyOwner.All.Where(LacksServiceKey).Select(static owner => owner.Name);
            return [.. outdated.Union(keyless)];
        }
    }

    private bool HasDiskKeys => Map.Encryption.EncryptedOsds.Count > 0;

    /// <summary>
    /// Plans the recovery of lost monitors. It continues from the saved state or from the maps that the OSDs have,
    /// whichever is newer. If the two belong to different histories, the OSDs' maps are used.
    /// </summary>
    /// <param name="saved">
    /// The state from a backup or a surviving monitor, or <see cref="MonitorState.Empty"/> if none is left.
    /// </param>
    /// <param name="osdMaps">The maps of the OSD that has the newest one, or null if no OSD was reached.</param>
    /// <param name="newestPerOsd">The newest map of each OSD that was reached.</param>
    /// <returns>The plan, or null if neither the saved state nor any OSD has a map.</returns>
    /// <exception cref="DivergentMapException">
    /// The OSDs disagree about the history, and only an administrator can decide which of them is correct.
    /// </exception>
    public static MonitorRecoveryPlan? Create(
        MonitorState saved,
        RecoveredMaps? osdMaps,
        IEnumerable<(string Where, MapVersion Map)> newestPerOsd
    )
    {
        if (osdMaps is null)
        {
            return saved.Map is null ? null : ContinueFromSavedState(saved);
        }

        if (IsLaterInSameHistory(saved, osdMaps.Newest))
        {
            RequireOneHistory(osdMaps, newestPerOsd, isInHistory: map => MayDescendFrom(saved, map));
            return ContinueFromSavedState(saved);
        }

        RequireOneHistory(osdMaps, newestPerOsd, isInHistory: map => osdMaps.DescendsFrom(map));
        return ContinueFromOsdMaps(saved, osdMaps);
    }

    /// <summary>
    /// Builds the state with which a single monitor replaces the lost ones. Each part of the saved state is updated to
    /// match the recovered <see cref="Map"/>, and one more map is added, which lists this monitor as the only one.
    /// </summary>
    /// <param name="recoveryKeys">
    /// The private recovery keys, with which the monitor unseals the keys that OSDs present.
    /// </param>
    public MonitorState BuildState(MonitorEntry monitor, IEnumerable<ByteString>? recoveryKeys = null)
    {
        long clockMs = IsClockLost ? EstimateClock(Map) : _saved.ClockMs;
        OsdMap nextMap = BuildNextMap(monitor);
        return _saved with
        {
            Map = nextMap,
            History = BuildHistory().Append(Map, nextMap).TrimToLimit(),
            Digests = BuildDigests().WithMap(nextMap),
            Osds = BuildOsdRecords(clockMs),
            Secrets = BuildSecrets(nextMap.Epoch, recoveryKeys ?? []),
            Volumes = BuildVolumeCatalog(),
            Operations = BuildOperations(),
            Sessions = BuildSessions(nextMap),
            StampUnixMs = Map.ModifiedUnixMs,
            ClockMs = clockMs,
            ActiveFeatureLevel = Math.Max(_saved.ActiveFeatureLevel, Map.RequiredOsdLevel),
        };
    }

    private static MonitorRecoveryPlan ContinueFromSavedState(MonitorState saved) =>
        new(saved, osdMaps: null, isDivergent: false);

    /// <summary>If the OSDs' maps do not descend from the saved map, the plan discards much of that state.</summary>
    private static MonitorRecoveryPlan ContinueFromOsdMaps(MonitorState saved, RecoveredMaps osdMaps)
    {
        bool isDivergent = saved.Map is not null && !osdMaps.DescendsFrom(saved.Map.Version);
        return new MonitorRecoveryPlan(saved, osdMaps, isDivergent);
    }

    private static bool IsLaterInSameHistory(MonitorState saved, OsdMap map) =>
        saved.Epoch > map.Epoch && MayDescendFrom(saved, map.Version);

    /// <summary>Requires that the map of every OSD is part of the history that the recovery continues.</summary>
    private static void RequireOneHistory(
        RecoveredMaps osdMaps,
        IEnumerable<(string Where, MapVersion Map)> newestPerOsd,
        Func<MapVersion, bool> isInHistory
    )
    {
        foreach ((string where, MapVersion map) in newestPerOsd)
        {
            if (!isInHistory(map))
            {
                throw new DivergentMapException(
                    $"{where} has map {map}, which diverges from the map history of {osdMaps.Source} "
                        + $"(latest map {osdMaps.Newest.Version})"
                );
            }
        }
    }

    /// <summary>Returns a cluster time that is early enough. See <see cref="MaxClockLagMs"/>.</summary>
    private static long EstimateClock(OsdMap map)
    {
        var purgeTimes = map.Namespaces.Values.Select(static state => state.Removal?.PurgeAtMs ?? long.MaxValue);
        long earliestExpiryMs = map.Blocklist.Values.Concat(purgeTimes).DefaultIfEmpty(long.MaxValue).Min();
        long earliestMs = Math.Min(map.ModifiedUnixMs, earliestExpiryMs);
        return Math.Max(1, earliestMs - MaxClockLagMs);
    }

    /// <summary>Whether the saved state has the same digest for the map's epoch, or has none for it.</summary>
    private static bool MayDescendFrom(MonitorState saved, MapVersion map)
    {
        ulong digest = saved.Digests.Find(map.Epoch);
        return digest == 0 || digest == map.Digest;
    }

    /// <summary>Whether a service has a key according to the map, but the saved state has none for it.</summary>
    private bool LacksServiceKey(ServiceKeyOwner owner) =>
        Map.Encryption.SecretUpdates.ContainsKey(owner.Name) && _saved.Secrets.FindServiceKey(owner) is null;

    /// <summary>
    /// Makes the map refer to the service keys that this recovery keeps. The next recovery compares those epochs to
    /// find out whether its backup has the same keys.
    /// </summary>
    private OsdMap RecordKeptServiceKeys(OsdMap map)
    {
        foreach (ServiceKeyOwner owner in ServiceKeyOwner.All)
        {
            if (_saved.Secrets.FindServiceKey(owner) is not null)
            {
                uint createdIn = _saved.Map!.Encryption.SecretUpdates.GetValueOrDefault(owner.Name);
                map = map.WithEncryption(policy => policy.SecretUpdates[owner.Name] = createdIn);
            }
        }

        return map;
    }

    /// <summary>Records in the map which service keys are lost, so that health reports them.</summary>
    private OsdMap MarkLostServiceKeys(OsdMap map)
    {
        IEnumerable<string> services = ServiceKeyOwner.All.Select(static owner => owner.Name);
        string[] newlyLost = [.. services.Intersect(ClientsWithLostSecrets).Except(map.Encryption.LostServiceKeys)];
        return map.WithEncryption(policy => policy.LostServiceKeys.AddRange(newlyLost));
    }

    /// <summary>Builds the first map of the new monitor.</summary>
    private OsdMap BuildNextMap(MonitorEntry monitor)
    {
        OsdMap map = Map;

        // The saved disk keys may be outdated, and the lost monitors may have been stolen. A rotation takes care of
        // both.
        uint keyEpoch = HasDiskKeys ? Math.Max(map.Epoch.Value, _saved.Epoch.Value) + 1 : map.Encryption.KeyEpoch;
        OsdMap rotated = map.WithEncryption(policy => policy.KeyEpoch = keyEpoch);
        OsdMap marked = MarkLostServiceKeys(rotated);
        OsdMap next = RecordKeptServiceKeys(marked) with
        {
            Monitors = MonitorMap.Create([monitor], map.Monitors.Version + MaxMembershipChanges),
            NewestSnapshot = map.NewestSnapshot + MaxUnknownSnapshots,
        };

        // The map can come from any OSD, and the thief of an OSD's key could have added a token for any entity to it.
        next = next with { Revocations = next.Revocations with { JoinTokens = [] } };
        return next.AsSuccessorOf(map);
    }

    /// <summary>
    /// Builds the map history. OSDs that are behind and PGs that are not clean need the earlier maps too.
    /// </summary>
    private MapHistory BuildHistory()
    {
        // Without maps from the OSDs, the recovery continues from the saved state alone.
        if (OsdMaps is null)
        {
            return _saved.History;
        }

        if (CanExtendSavedHistory(OsdMaps.Oldest.Epoch))
        {
            return AppendNewerMaps(_saved.History, _saved.Map!, OsdMaps);
        }

        return AppendNewerMaps(MapHistory.Create(OsdMaps.Oldest), OsdMaps.Oldest, OsdMaps);
    }

    /// <summary>
    /// Whether the saved history leads to the OSDs' maps, starts no later than they do, and leaves no gap.
    /// </summary>
    private bool CanExtendSavedHistory(Epoch oldestOnOsds)
    {
        if (IsDivergent || _saved.Map is null)
        {
            return false;
        }

        return _saved.History.Oldest <= oldestOnOsds && _saved.Epoch.Next >= oldestOnOsds;
    }

    /// <summary>
    /// Appends the recovered maps that are newer than the history, which ends with <paramref name="last"/>.
    /// </summary>
    private static MapHistory AppendNewerMaps(MapHistory history, OsdMap last, RecoveredMaps recovered)
    {
        Epoch newestKnown = history.Newest;
        foreach (OsdMap next in recovered.Maps.SkipWhile(map => map.Epoch <= newestKnown))
        {
            history = history.Append(last, next);
            last = next;
        }

        return history;
    }

    /// <summary>Builds the digests of the epochs up to <see cref="Map"/>.</summary>
    private MapDigestHistory BuildDigests()
    {
        MapDigestHistory digests = IsDivergent ? MapDigestHistory.None : _saved.Digests;
        ImmutableArray<OsdMap> maps = OsdMaps?.Maps ?? [Map];
        foreach (OsdMap map in maps)
        {
            digests = digests.WithMap(map);
        }

        return digests;
    }

    private ImmutableSortedDictionary<OsdId, OsdRecord> BuildOsdRecords(long clockMs)
    {
        var records = ImmutableSortedDictionary.CreateBuilder<OsdId, OsdRecord>();
        for (int id = 0; id < Map.Osds.Length; id++)
        {
            OsdState? state = Map.Osds[id];
            if (state is not null)
            {
                var osd = new OsdId(id);
                records.Add(osd, BuildOsdRecord(osd, state, clockMs));
            }
        }

        return records.ToImmutable();
    }

    /// <summary>
    /// Builds an OSD's record. If the OSD's state has changed since the record was saved, only its origin is kept.
    /// </summary>
    private OsdRecord BuildOsdRecord(OsdId osd, OsdState state, long clockMs)
    {
        OsdState? savedState = IsDivergent ? null : _saved.Map?.GetOsd(osd);
        if (state.Equals(savedState) && _saved.Osds.TryGetValue(osd, out OsdRecord? unchanged))
        {
            return unchanged;
        }

        // A revocation finds an OSD by its creator. That of an OSD which has never run may have been disowned since.
        bool keepsCreator = savedState?.Uuid == state.Uuid && !KeyRevocationHandler.HasNeverBeenUp(Map, osd);
        OsdRecord origin = keepsCreator ? _saved.GetOsdRecord(osd) : OsdRecord.None;
        return new OsdRecord
        {
            DownSinceUnixMs = state.Up ? 0 : clockMs,
            WeightBeforeOut = state.AutoOut ? OsdState.FullWeight : 0,
            FeatureLevel = Map.RequiredOsdLevel, // This level applies until the OSD reports its own.
            CreatedBy = origin.CreatedBy,
            Host = origin.Host,
        };
    }

    /// <summary>
    /// Keeps the saved secrets whose owner, such as an OSD or a client, still exists. If any OSD is encrypted
    /// (<c>HasDiskKeys</c>), it adds the recovery keys as secrets of the monitors.
    /// </summary>
    private SecretStore BuildSecrets(Epoch epoch, IEnumerable<ByteString> recoveryKeys)
    {
        SecretStore secrets = SecretStore.Create(_saved.Secrets.All.Where(IsStillOwned));
        if (!HasDiskKeys)
        {
            return secrets;
        }

        // The epoch in the names keeps these keys apart from those that an earlier recovery has stored.
        foreach ((int index, ByteString key) in recoveryKeys.Index())
        {
            var secret = new Secret
            {
                Owner = SecretStore.Monitors,
                Name = $"{epoch}/{index}",
                Value = key,
            };
            secrets = secrets.With(secret);
        }

        return secrets;
    }

    private bool IsStillOwned(Secret secret)
    {
        if (secret.Owner == SecretStore.Monitors)
        {
            return HasDiskKeys;
        }

        // The name of a service is never given to another owner.
        if (ServiceKeyOwner.Find(secret.Owner) is not null)
        {
            return true;
        }

        if (!SecretHandler.HasOwner(Map, secret))
        {
            return false;
        }

        // The owner's name may have been given to another client since the state was saved.
        uint currentOwnerEpoch = Map.Encryption.SecretOwners.GetValueOrDefault(secret.Owner);
        uint savedOwnerEpoch = _saved.Map!.Encryption.SecretOwners.GetValueOrDefault(secret.Owner);
        return currentOwnerEpoch == savedOwnerEpoch;
    }

    /// <summary>
    /// Builds a catalog whose pools are marked as not loaded, because the volume directories on the OSDs may be newer.
    /// </summary>
    private VolumeCatalog BuildVolumeCatalog()
    {
        VolumeCatalog savedCatalog = IsDivergent ? VolumeCatalog.Empty : _saved.Volumes;
        return savedCatalog.Unload(Map);
    }

    /// <summary>
    /// Builds a session table that accepts no stamp from before the recovery. The maps may contain the effects of
    /// commands whose results are lost, and those commands must not be executed again.
    /// </summary>
    private static CommandSessionTable BuildSessions(OsdMap nextMap) =>
        CommandSessionTable.CreateGeneration(nextMap.Digest);

    /// <summary>
    /// Cancels the saved operations that may have ended since. They could otherwise destroy an OSD that is in service,
    /// or restore a volume a second time. Jobs that are really unfinished get new operations when they are loaded.
    /// </summary>
    private OperationTable BuildOperations()
    {
        bool isSavedMapCurrent = _saved.Map?.Version == Map.Version;

        // A client may still be waiting for an operation whose record is lost, so its ID must not be used again. Each
        // recovery has a higher epoch than the last, and a cluster starts far fewer operations than this in an epoch.
        const ulong IdsPerEpoch = 1_000_000;
        OperationTable table = new(_saved.Operations.Records) { LastSkippedId = Map.Epoch.Value * IdsPerEpoch };
        foreach (OperationRecord operation in _saved.Operations.Active)
        {
            if (operation.Kind == OperationKind.RotateCa || (operation.IsRunByLeader && isSavedMapCurrent))
            {
                continue;
            }

            OperationRecord canceled = new(operation)
            {
                Phase = OperationPhase.Canceled,
                EndedUnixMs = Math.Max(1, Map.ModifiedUnixMs), // An end time of 0 means "not ended".
                Outcome = "the monitors were recovered",
                Runner = null,
            };
            table = table.With(canceled);
        }

        return table;
    }
}
