using Cairn.Buckets.Index;
using Cairn.Buckets.Losses;
using Cairn.Simulation.Checkers;

namespace Cairn.Simulation.Buckets;

/// <summary>A key of one bucket. A bucket that is created again has another ID.</summary>
internal readonly record struct BucketKey(string BucketId, string Key);

/// <summary>A write or a deletion. Until it has succeeded, it may take effect at any time, or never.</summary>
/// <param name="value">The unique number of a write, or 0 for a deletion.</param>
/// <param name="lossAtStart">The epoch of the last loss in the gateway's map.</param>
internal sealed class KeyChange(BucketKey key, int value, long started, uint lossAtStart)
{
    public BucketKey Key => key;

    public int Value => value;

    public long Started => started;

    public uint LossAtStart => lossAtStart;

    public long Ended { get; set; } = long.MaxValue;

    public uint LossAtEnd { get; set; }

    public bool HasSucceeded => Ended != long.MaxValue;

    public override string ToString() => $"write {value} ({started}..{Ended}, losses {lossAtStart}..{LossAtEnd})";
}

/// <summary>
/// What the gateways of a <see cref="BucketLossWorkload"/> have done and seen, and what the scanner has named. Every
/// read must return the latest change, and all of its data, unless a later loss has named the key or the version.
/// </summary>
internal sealed class LossHistory
{
    private readonly List<Violation> _violations = [];
    private readonly List<KeyChange> _changes = [];
    private readonly List<KeyRead> _reads = [];
    private readonly List<Damage> _damage = [];
    private readonly List<NamedLoss> _named = [];
    private long _ticks;
    private int _lastValue;

    public int Count => _changes.Count + _reads.Count;

    public IReadOnlyList<Violation> Violations => _violations;

    /// <summary>The tick of the last acknowledgment. It is in the future while a loss is being dealt with.</summary>
    public long HealthySince { get; set; }

    /// <summary>The epoch of the last loss that the monitors have accepted.</summary>
    public uint LastLoss { get; set; }

    public long Tick() => ++_ticks;

    public int NextValue() => ++_lastValue;

    /// <summary>Records a violation of the rule unless it holds.</summary>
    public void Expect(bool holds, string rule, string detail)
    {
        if (!holds)
        {
            _violations.Add(new Violation(rule, detail));
        }
    }

    public KeyChange Begin(BucketKey key, int value, uint lastLoss)
    {
        KeyChange change = new(key, value, Tick(), lastLoss);
        _changes.Add(change);
        return change;
    }

    /// <param name="value">0 if the key has no object.</param>
    public void RecordRead(BucketKey key, int value, long started) =>
        _reads.Add(new KeyRead(key, value, started, Ended: Tick()));

    /// <summary>Records a version that exists, but whose data cannot be read.</summary>
    /// <param name="seen">A tick at or after which the version has existed.</param>
    public void RecordDamage(BucketKey key, string versionId, int value, long seen) =>
        _damage.Add(new Damage(key, versionId, value, LastLoss, IsAfterScan: seen > HealthySince));

    /// <param name="epoch">The epoch of the last loss that the scan has covered.</param>
    public void RecordNamed(string bucketId, uint epoch, BucketLoss loss) =>
        _named.Add(new NamedLoss(bucketId, epoch, loss));

    /// <summary>Lists the keys that have ever been changed in a bucket.</summary>
    public List<string> ListKeys(string bucketId) =>
        [.. _changes.Where(change => change.Key.BucketId == bucketId).Select(static c => c.Key.Key).Distinct()];

    /// <summary>Lists the successful writes to a bucket that no loss has named.</summary>
    public IEnumerable<KeyChange> ListDurableWrites(string bucketId) =>
        _changes.Where(change => change.Key.BucketId == bucketId && change.Value != 0 && IsDurable(change));

    public IEnumerable<Violation> Check()
    {
        ILookup<BucketKey, KeyChange> changes = _changes.ToLookup(static change => change.Key);
        foreach (KeyRead read in _reads.Where(read => !IsCurrent(read, [.. changes[read.Key]])))
        {
            string detail = $"{read}; {string.Join("; ", changes[read.Key])}";
            yield return new Violation("a key is correct unless it was named", detail);
        }

        foreach (Damage damage in _damage.Distinct())
        {
            KeyChange write = changes[damage.Key].Single(change => change.Value == damage.Value);
            if (!IsExplained(damage, write))
            {
                yield return new Violation("data is complete unless a later loss has named it", $"{damage}; {write}");
            }
        }
    }

    private static bool Contains(KeyRange range, string key)
    {
        bool isBeforeEnd = range.Before.Length == 0 || IndexNames.Compare(key, range.Before) < 0;
        return IndexNames.Compare(key, range.From) >= 0 && isBeforeEnd;
    }

    /// <summary>Whether a change has succeeded, and no loss that was accepted after its start has named its key.</summary>
    private bool IsDurable(KeyChange change) =>
        change.HasSucceeded
        && !ListNamedAfter(change.Key, change.LossAtStart)
            .Any(loss => loss.KeyRanges.Any(range => Contains(range, change.Key.Key)));

    private IEnumerable<BucketLoss> ListNamedAfter(BucketKey key, uint epoch) =>
        _named.Where(named => named.BucketId == key.BucketId && named.Epoch > epoch).Select(static named => named.Loss);

    /// <summary>Whether a read has returned a change that no durable one had replaced before the read began.</summary>
    private bool IsCurrent(KeyRead read, KeyChange[] changes)
    {
        KeyChange[] finished = Array.FindAll(changes, change => change.Ended < read.Started && IsDurable(change));
        if (read.Value == 0 && finished.Length == 0)
        {
            return true;
        }

        long replacedBefore = finished.Select(static change => change.Started).DefaultIfEmpty().Max();
        return changes.Any(change =>
            change.Value == read.Value && change.Started < read.Ended && change.Ended > replacedBefore
        );
    }

    private bool IsExplained(Damage damage, KeyChange write)
    {
        // The client of a write that has failed knows that it must repeat it.
        if (!write.HasSucceeded || !IsDurable(write))
        {
            return true;
        }

        // The version may have been replaced before the scan.
        if (!damage.IsAfterScan)
        {
            return damage.LastLoss > write.LossAtEnd;
        }

        DamagedVersion version = new(damage.Key.Key, damage.VersionId);
        return ListNamedAfter(damage.Key, write.LossAtEnd).Any(loss => loss.Objects.Contains(version));
    }

    private sealed record KeyRead(BucketKey Key, int Value, long Started, long Ended);

    private sealed record Damage(BucketKey Key, string VersionId, int Value, uint LastLoss, bool IsAfterScan);

    private sealed record NamedLoss(string BucketId, uint Epoch, BucketLoss Loss);
}
