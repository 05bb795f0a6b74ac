using Cairn.Maps;
using Cairn.Maps.Losses;
using Cairn.Maps.Volumes;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Inputs;
using Cairn.Pg.Locking;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Clients;

/// <summary>
/// Decides which writes are rejected while an OSD, the pool or the cluster is full. Writes that free space, or that are
/// needed in order to free some, are still allowed.
/// </summary>
internal sealed class WriteSpaceChecker(PgContext pg, WriteReplicator writeReplicator)
{
    /// <summary>A smaller hole frees no block, and splits an extent, which takes space in the store's index.</summary>
    private const ulong MinReclaimBytes = 4096;

    /// <summary>
    /// How much the PG's metadata may grow while something is full. Clients record pending deletions in omaps, and the
    /// OSD cannot distinguish them from other entries. Beyond this, an operation must prove that it adds nothing.
    /// </summary>
    internal const long MaxMetadataGrowthBytes = 4 << 20;

    private static readonly OpError QuotaExceededError = new(
        OpStatus.QuotaExceeded,
        "remove objects or snapshots, or raise quota_max_bytes or quota_max_objects with 'cairn pool set'"
    );

    private static readonly OpError NoSpaceError = new(
        OpStatus.NoSpace,
        "the cluster, the pool or an OSD is full; deletes are still allowed"
    );

    /// <summary>The smallest size of the PG's metadata that was seen since something became full, or null.</summary>
    private long? _lowestMetadataBytes;

    /// <summary>Whether this OSD or the OSD of any replica is full.</summary>
    public bool IsOsdFull => pg.Fullness == StoreFullness.Full || writeReplicator.IsReplicaFull;

    /// <returns>
    /// The error to reject the write with, or null if it is not prevented by a full OSD, pool or cluster.
    /// </returns>
    public OpError? Check(WaitingOp op, ObjectId id)
    {
        // The monitors back up the volume catalog to the pool, and a client must not prevent that by exhausting the
        // quota.
        bool isPoolFull = pg.Pool.Flags.HasFlag(PoolFlags.Full) && !op.Client.IsMonitor;
        bool isAnythingFull = isPoolFull || IsOsdFull || pg.Map.Flags.HasFlag(OsdMapFlags.Full);
        if (!isAnythingFull)
        {
            _lowestMetadataBytes = null;
            return null;
        }

        if (NeedsNoSpace(op.Op.Steps, id) || IsBookkeepingOfBackups(op, id))
        {
            return null;
        }

        bool hasQuota = pg.Pool.QuotaMaxBytes > 0 || pg.Pool.QuotaMaxObjects > 0;
        return isPoolFull && hasQuota ? QuotaExceededError : NoSpaceError;
    }

    /// <summary>
    /// Whether a write only records the state of backups, or is the monitors' copy of the volume catalog. Both are
    /// needed most when the cluster is full, and may use the same allowance as the records of deletions.
    /// </summary>
    private bool IsBookkeepingOfBackups(WaitingOp op, ObjectId id)
    {
        if (id.Namespace != "" || !op.Op.Steps.All(IsMetadataStep))
        {
            return false;
        }

        bool isCatalogCopy = op.Client.IsMonitor && id.Name == VolumeDirectory.ObjectName;
        bool isBackupState = ServiceObject.IsBackupState(pg.Pool.Name, id.Name);
        return (isCatalogCopy || isBackupState) && !HasUsedMetadataAllowance();
    }

    private static bool IsMetadataStep(ObjectOp step) =>
        !step.IsWrite || step is CreateOp or AcquireLeaseOp or OmapSetOp or OmapRemoveKeysOp;

    private bool NeedsNoSpace(IReadOnlyList<ObjectOp> steps, ObjectId id) =>
        steps.All(step => IsAllowedWhenFull(step, steps, id));

    private bool IsAllowedWhenFull(ObjectOp step, IReadOnlyList<ObjectOp> steps, ObjectId id)
    {
        bool setsEntries = step is OmapSetOp or OmapAddOp;
        if (setsEntries && HasUsedMetadataAllowance())
        {
            return ShrinksOmap(steps) && AddsNoOmapEntries(steps, id);
        }

        bool helpsFreeSpace = (step.Traits & (StepTraits.FreesSpace | StepTraits.EnablesReclaim)) != 0;
        if (!step.IsWrite || helpsFreeSpace)
        {
            return true;
        }

        return step switch
        {
            TruncateOp or ZeroOp => MayRemoveData(step, steps, id),
            WriteFullOp write => write.Data.IsEmpty && MayRemoveData(step, steps, id),
            OmapSetOp or OmapAddOp => ShrinksOmap(steps),
            SetXattrOp set => ShrinksXattr(set, steps),

            // An abandoned upload may be what has filled the pool, and its removal begins with the lock on its intent.
            AcquireLeaseOp => IsExistingIntent(id),
            _ => false,
        };
    }

    /// <summary>
    /// Measures the PG's metadata, and returns whether it has grown too much while something is full.
    /// </summary>
    private bool HasUsedMetadataAllowance()
    {
        long bytes = pg.Catalog.GetMetadataBytes(pg.Id);
        _lowestMetadataBytes = Math.Min(_lowestMetadataBytes ?? bytes, bytes);
        return bytes - _lowestMetadataBytes > MaxMetadataGrowthBytes;
    }

    /// <summary>Whether an operation leaves the omap with no more entries than it has. This reads the store.</summary>
    private bool AddsNoOmapEntries(IReadOnlyList<ObjectOp> steps, ObjectId id)
    {
        // The entries are unknown until the object has been recovered, and the operation is checked again then.
        if (pg.Missing.Contains(id))
        {
            return true;
        }

        bool Exists(string key) => pg.Catalog.GetOmap(pg.Id, id, key) is not null;

        // A new counter would add a key whose length ShrinksOmap does not consider.
        if (!steps.OfType<OmapAddOp>().All(add => Exists(add.Key)))
        {
            return false;
        }

        HashSet<string> setKeys = [.. steps.OfType<OmapSetOp>().SelectMany(static step => step.OmapKeys)];
        IEnumerable<string> removedKeys = steps.OfType<OmapRemoveKeysOp>().SelectMany(static step => step.Keys);
        return setKeys.Count(key => !Exists(key)) <= removedKeys.Except(setKeys).Count(Exists);
    }

    private bool IsExistingIntent(ObjectId id) =>
        StripeNamespace.FindIntentParent(id.Namespace) is not null && pg.Catalog.TryStat(pg.Id, id, out _);

    /// <summary>
    /// Whether a step that truncates, zeroes or empties the object may proceed while an OSD, the pool or the cluster is
    /// full. A missing object is one that a replica has yet to recover.
    /// </summary>
    private bool MayRemoveData(ObjectOp step, IReadOnlyList<ObjectOp> steps, ObjectId id)
    {
        // The step might have to wait for a recovery, for which the full OSD has no space.
        if (IsOsdFull && IsMissingAnywhere(id))
        {
            return false;
        }

        // The OSDs have space to recover the object. Its size is unknown until then, so the step is accepted for now,
        // and is checked again after the recovery.
        if (pg.Missing.Contains(id))
        {
            return true;
        }

        bool exists = pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat) && !stat.IsWhiteout;
        return exists ? ShrinksObject(step, stat.Size) : !CreatesObject(step, steps);
    }

    /// <summary>Whether a step that truncates, zeroes or empties an existing object takes no further space.</summary>
    private bool ShrinksObject(ObjectOp step, ulong objectSize) =>
        step switch
        {
            TruncateOp truncate => truncate.Size <= objectSize,

            // A small hole takes space only in the store's index, which matters only if an OSD itself is full.
            ZeroOp zero => !IsOsdFull || FreesSpace(zero, objectSize),
            _ => true,
        };

    /// <summary>
    /// Truncating or zeroing never creates an object, but replacing its content does, and so does another step that
    /// sets omap entries.
    /// </summary>
    private static bool CreatesObject(ObjectOp step, IReadOnlyList<ObjectOp> steps) =>
        step is WriteFullOp || steps.Any(static other => other is OmapSetOp);

    /// <summary>Whether the zeroed range is large enough to free a block, or reaches the end of the object.</summary>
    private static bool FreesSpace(ZeroOp zero, ulong objectSize) =>
        zero.Length >= MinReclaimBytes || zero.Offset + zero.Length >= objectSize;

    private bool IsMissingAnywhere(ObjectId id) =>
        pg.Missing.Contains(id) || pg.Replicas.Any(replica => pg.Peers[replica].Missing?.Contains(id) == true);

    /// <summary>
    /// Whether the operation's own conditions prove that it replaces entries with smaller ones. That is how an index,
    /// such as a bucket's, records a deletion and updates its counters.
    /// </summary>
    private static bool ShrinksOmap(IReadOnlyList<ObjectOp> steps)
    {
        long freedBytes = CountReplacedOmapBytes(steps);
        var newEntries = steps.OfType<OmapSetOp>().SelectMany(static step => step.Values);
        long addedBytes = newEntries.Sum(static entry => (long)entry.Key.Length + entry.Value.Length);
        return addedBytes < freedBytes;
    }

    /// <summary>
    /// Whether the operation's own condition proves that a step replaces an attribute with a shorter one. That is how a
    /// bucket's index cancels a split for which there is no space.
    /// </summary>
    private static bool ShrinksXattr(SetXattrOp set, IReadOnlyList<ObjectOp> steps)
    {
        IEnumerable<CompareXattrOp> conditions = steps.TakeWhile(static step => !step.IsWrite).OfType<CompareXattrOp>();
        return conditions.Any(condition =>
            condition.Name == set.Name
            && condition.Comparison == Comparison.Equal
            && condition.Value.Length > set.Value.Length
        );
    }

    /// <summary>
    /// Returns the bytes of omap entries that the operation is known to overwrite or remove. The store is not read: an
    /// entry counts only if an equality condition before the first write step states its value.
    /// </summary>
    private static long CountReplacedOmapBytes(IReadOnlyList<ObjectOp> steps)
    {
        IEnumerable<ObjectOp> replacingSteps = steps.Where(static step => step is OmapSetOp or OmapRemoveKeysOp);
        HashSet<string> uncountedKeys = [.. replacingSteps.SelectMany(static step => step.OmapKeys)];

        // A condition after a write may describe a value that this operation has just set, instead of the stored one.
        IEnumerable<ObjectOp> stepsBeforeFirstWrite = steps.TakeWhile(static step => !step.IsWrite);

        long bytes = 0;
        foreach (OmapCompareOp condition in stepsBeforeFirstWrite.OfType<OmapCompareOp>())
        {
            // An absent key also compares as equal to an empty value, so that comparison proves nothing.
            bool provesValue = condition.Comparison == Comparison.Equal && !condition.Value.IsEmpty;
            if (!provesValue)
            {
                continue;
            }

            // Remove succeeds only for a key that the operation replaces, and only once, even if it is compared again.
            if (uncountedKeys.Remove(condition.Key))
            {
                bytes += condition.Key.Length + condition.PayloadBytes;
            }
        }

        return bytes;
    }
}
