using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Secrets;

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
    private readonly RecoveredMaps? _maps;

    private MonitorRecoveryPlan(MonitorState saved, RecoveredMaps? maps, bool isDivergent)
    {
        _saved = saved;
        _maps = maps;
        IsDivergent = isDivergent;
    }

    /// <summary>Whether the OSDs' maps belong to a different history than the saved state.</summary>
    public bool IsDivergent { get; }

    /// <summary>
    /// Whether the cluster time is lost, so that blocklist entries and the trash may expire up to 30 days late.
    /// </summary>
    public bool IsClockLost => _saved.Map is null || IsDivergent;

    /// <summary>The map to continue from.</summary>
    public OsdMap Map => _maps?.Newest ?? _saved.Map!;

    /// <summary>The clients that stored a secret after the state was saved.</summary>
    public string[] ClientsWithLostSecrets =>
        [
            .. Map
                .Encryption.SecretUpdates.Except(_saved.Map?.Encryption.SecretUpdates ?? [])
                .Select(static owner => owner.Key),
        ];

    private bool HasDiskKeys => Map.Encryption.EncryptedOsds.Count > 0;

    /// <param name="saved">
    /// The state from a backup or a surviving monitor, or <see cref="MonitorState.Empty"/> if none is left.
    /// </param>
    /// <param name="newest">The newest maps that any OSD has, or null if no OSD was reached.</param>
    /// <param name="others">The newest map of each OSD that was reached.</param>
    /// <returns>The plan, or null if neither the saved state nor any OSD has a map.</returns>
    /// <exception cref="DivergentMapException">
    /// The OSDs' maps belong to different histories, and only an administrator can decide which is correct.
    /// </exception>
    public static MonitorRecoveryPlan? Create(
        MonitorState saved,
        RecoveredMaps? newest,
        IEnumerable<(string Where, MapVersion Map)> others
    )
    {
        if (newest is null)
        {
            return saved.Map is null ? null : new MonitorRecoveryPlan(saved, null, isDivergent: false);
        }

        bool isSavedNewer = saved.Epoch > newest.Newest.Epoch && IsConsistentWith(saved, newest.Newest.Version);
        foreach ((string where, MapVersion map) in others)
        {
            if (!(isSavedNewer ? IsConsistentWith(saved, map) : newest.DescendsFrom(map)))
            {
                throw new DivergentMapException(
                    $"{where} has map {map}, which diverges from the map history of {newest.Source} (latest map {newest.Newest.Version})"
                );
            }
        }

        return isSavedNewer
            ? new MonitorRecoveryPlan(saved, null, isDivergent: false)
            : new MonitorRecoveryPlan(
                saved,
                newest,
                isDivergent: saved.Map is not null && !newest.DescendsFrom(saved.Map.Version)
            );
    }

    /// <summary>Builds the state for a single monitor, with a new epoch that lists it as the only member.</summary>
    /// <param name="recoveryKeys">
    /// The private recovery keys, with which the monitor unseals the keys that OSDs present.
    /// </param>
    public MonitorState BuildState(MonitorEntry monitor, IEnumerable<Google.Protobuf.ByteString>? recoveryKeys = null)
    {
        OsdMap map = Map;
        long clock = IsClockLost
            ? Math.Max(1, Math.Min(map.ModifiedUnixMs, GetEarliestExpiry(map)) - MaxClockLagMs)
            : _saved.ClockMs;

        // The saved disk keys may be outdated, and the lost monitors may have been stolen. A rotation takes care of
        // both.
        uint keyEpoch = HasDiskKeys ? Math.Max(map.Epoch.Value, _saved.Epoch.Value) + 1 : map.Encryption.KeyEpoch;
        OsdMap next = (
            map.WithEncryption(e => e.KeyEpoch = keyEpoch) with
            {
                Monitors = MonitorMap.Create([monitor], map.Monitors.Version + MaxMembershipChanges),
                NewestSnapshot = map.NewestSnapshot + MaxUnknownSnapshots,
            }
        ).AsSuccessorOf(map);
        return _saved with
        {
            Map = next,
            History = BuildHistory().Append(map, next).TrimToLimit(),
            Digests = (_maps?.Maps ?? [map])
                .Append(next)
                .Aggregate(IsDivergent ? MapDigestHistory.None : _saved.Digests, static (digests, m) =>
                    digests.WithMap(m)
                ),
            Osds = Enumerable
                .Range(0, map.Osds.Length)
                .Where(i => map.Osds[i] is not null)
                .ToImmutableSortedDictionary(
                    static i => new OsdId(i),
                    i => BuildOsdRecord(new OsdId(i), map.Osds[i]!, clock)
                ),
            Secrets = SecretStore.Create(
                _saved
                    .Secrets.All.Where(IsStillOwned)
                    .Concat(
                        (HasDiskKeys ? recoveryKeys ?? [] : []).Select(
                            (key, i) =>
                                new Secret
                                {
                                    Owner = SecretStore.Monitors,
                                    Name = $"{next.Epoch}/{i}",
                                    Value = key,
                                }
                        )
                    )
            ),
            Volumes = (IsDivergent ? Volumes.VolumeCatalog.Empty : _saved.Volumes).Unload(map),
            Operations = _saved.Map?.Version == map.Version ? _saved.Operations : CancelOperations(map),
            StampUnixMs = map.ModifiedUnixMs,
            ClockMs = clock,
            ActiveFeatureLevel = Math.Max(_saved.ActiveFeatureLevel, map.RequiredOsdLevel),
        };
    }

    /// <summary>
    /// An operation in a backup may have been canceled since, and would then destroy an OSD that is in service.
    /// </summary>
    private OperationTable CancelOperations(OsdMap map) =>
        _saved
            .Operations.Active.Where(static o => o.Kind != OperationKind.RotateCa)
            .Aggregate(_saved.Operations, (table, operation) => table.With(
                    new OperationRecord(operation)
                    {
                        Phase = OperationPhase.Canceled,
                        EndedUnixMs = Math.Max(1, map.ModifiedUnixMs),
                        Outcome = "the monitors were recovered",
                    }
                ));

    private static long GetEarliestExpiry(OsdMap map) =>
        map
            .Blocklist.Values.Concat(map.Namespaces.Select(static n => n.Value.Removal?.PurgeAtMs ?? long.MaxValue))
            .DefaultIfEmpty(long.MaxValue)
            .Min();

    /// <summary>The owner's name may have been given to another client since the state was saved.</summary>
    private bool IsStillOwned(Secret secret) =>
        secret.Owner == SecretStore.Monitors
            ? HasDiskKeys
            : SecretHandler.HasOwner(Map, secret)
                && Map.Encryption.SecretOwners.GetValueOrDefault(secret.Owner)
                    == _saved.Map!.Encryption.SecretOwners.GetValueOrDefault(secret.Owner);

    private static bool IsConsistentWith(MonitorState saved, MapVersion map) =>
        saved.Digests.Find(map.Epoch) is var digest && (digest == 0 || digest == map.Digest);

    /// <summary>
    /// Builds the map history. OSDs that are behind and PGs that are not clean need the earlier maps too.
    /// </summary>
    private MapHistory BuildHistory()
    {
        if (_maps is not { } found)
        {
            return _saved.History;
        }

        bool continuesSaved =
            !IsDivergent
            && _saved.Map is not null
            && _saved.History.Oldest <= found.Oldest.Epoch
            && _saved.Epoch.Next >= found.Oldest.Epoch;
        OsdMap at = continuesSaved ? _saved.Map! : found.Oldest;
        MapHistory result = continuesSaved ? _saved.History : MapHistory.Create(at);
        foreach (OsdMap next in found.Maps.SkipWhile(m => m.Epoch <= result.Newest).ToArray())
        {
            result = result.Append(at, next);
            at = next;
        }

        return result;
    }

    /// <summary>
    /// Builds an OSD's record. The saved record is valid only if the OSD's state has not changed since.
    /// </summary>
    private OsdRecord BuildOsdRecord(OsdId osd, OsdState state, long clock) =>
        !IsDivergent && state.Equals(_saved.Map?.GetOsd(osd)) && _saved.Osds.TryGetValue(osd, out OsdRecord? record)
            ? record
            : new OsdRecord
            {
                DownSinceUnixMs = state.Up ? 0 : clock,
                WeightBeforeOut = state.AutoOut ? OsdState.FullWeight : 0,
                FeatureLevel = Map.RequiredOsdLevel, // This applies until the OSD reports its own level.
            };
}
