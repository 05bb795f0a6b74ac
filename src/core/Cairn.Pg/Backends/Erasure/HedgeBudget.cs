namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// Limits a PG's hedged reads, which ask further shards because one is slow. If all disks are overloaded, they only add
/// to the load, and are limited to a small share of the reads. If only one disk is slow, they finish first, and then
/// cost nothing.
/// </summary>
/// <remarks>Source: Dean and Barroso, "The Tail at Scale", on hedged requests.</remarks>
internal sealed class HedgeBudget
{
    /// <summary>Each read earns one credit, so at most 5% of the reads are hedged in vain.</summary>
    private const int CreditsPerHedge = 20;

    /// <summary>The credits for a burst of four hedges.</summary>
    private const int MaxCredits = 4 * CreditsPerHedge;

    private int _credits = MaxCredits;

    public void RecordRead() => Earn(1);

    /// <summary>Pays for a hedge, or returns false if the read must keep waiting for its slow shard.</summary>
    public bool TrySpend()
    {
        if (_credits < CreditsPerHedge)
        {
            return false;
        }

        _credits -= CreditsPerHedge;
        return true;
    }

    /// <summary>Returns the cost of a hedge that has finished before the slow shard replied.</summary>
    public void Refund() => Earn(CreditsPerHedge);

    private void Earn(int credits) => _credits = Math.Min(_credits + credits, MaxCredits);
}
