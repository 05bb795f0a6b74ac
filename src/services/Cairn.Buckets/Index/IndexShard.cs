using Cairn.Buckets.Losses;
using Cairn.Common;

namespace Cairn.Buckets.Index;

/// <summary>One object of a bucket's index, as of one read.</summary>
/// <param name="Id">Empty for the first shard, which is also the root.</param>
/// <param name="Steps">The results of the caller's steps in that read.</param>
internal sealed record IndexShard(
    string Id,
    ReadOnlyMemory<byte> RawHeader,
    ObjectVersion Version,
    IReadOnlyList<StepOutput> Steps
)
{
    /// <summary>The name of the xattr that holds the header.</summary>
    public const string HeaderName = "shard";

    public ShardHeader Header { get; } = ShardHeader.Parser.ParseFrom(RawHeader.Span);

    public KeyRange Range => new(Header.Low, Header.High);

    public bool IsLast => Header.High.Length == 0;

    /// <summary>Whether the shard is in use, and no split or merge is in progress.</summary>
    public bool IsActive => Header.State == ShardState.Active;

    public bool IsRetired => Header.State == ShardState.Retired;

    /// <summary>Returns whether a key is before the end of the shard's range.</summary>
    public bool EndsAfter(string key) => IsLast || IndexNames.Compare(key, Header.High) < 0;

    /// <summary>Returns whether a key is read-only, because a split is copying it to another shard.</summary>
    public bool IsFrozen(string key) =>
        Header.State == ShardState.Splitting && IndexNames.Compare(key, Header.Boundary) >= 0;

    /// <summary>Starts an operation that fails if the header has changed.</summary>
    public ObjectOperation Guard() => new ObjectOperation().CompareXattr(HeaderName, ValueComparison.Equal, RawHeader);

    /// <summary>
    /// Starts an operation that changes the header, and fails if the header has changed since the read.
    /// </summary>
    public ObjectOperation Change(Action<ShardHeader> change)
    {
        ShardHeader next = Header.Clone();
        next.Generation++;
        change(next);
        RequireValidChange(next);
        return Guard().SetXattr(HeaderName, next.ToByteArray());
    }

    /// <summary>Returns whether a change of state is a step of a split or a merge, or cancels a split.</summary>
    private static bool IsStep(ShardState from, ShardState to) =>
        from switch
        {
            ShardState.Active => to is ShardState.Splitting or ShardState.Retired or ShardState.Merging,
            ShardState.Splitting => to is ShardState.Trimming or ShardState.Active,
            ShardState.Trimming or ShardState.Merging => to == ShardState.Active,
            _ => false,
        };

    /// <summary>Checks that a new header follows the protocol of <see cref="ShardEditor"/>.</summary>
    private void RequireValidChange(ShardHeader next)
    {
        bool changesState = next.State != Header.State;
        Invariant.Require(
            !changesState || IsStep(Header.State, next.State),
            $"the index shard '{Id}' cannot change from the state {Header.State} to {next.State}"
        );
        Invariant.Require(next.Low == Header.Low, $"the first key of the index shard '{Id}' cannot change");

        bool keepsRange = next.High == Header.High && next.Next == Header.Next;
        bool transfersRange = changesState && next.State is ShardState.Trimming or ShardState.Merging;
        Invariant.Require(
            keepsRange || transfersRange,
            $"only a split or a merge can change the range of the index shard '{Id}'"
        );

        bool isRetiring = changesState && next.State == ShardState.Retired;
        Invariant.Require(!isRetiring || Id != ShardMap.RootId, "the root of an index cannot be retired");
    }
}
