using Cairn.Objects;

namespace Cairn.Pg.Info;

/// <summary>
/// The progress of backfill: the replica has every object up to and including this one. <see cref="Complete"/> marks a
/// fully backfilled replica.
/// </summary>
/// <remarks>Source: Ceph, <c>last_backfill</c>.</remarks>
public readonly record struct BackfillCursor : IComparable<BackfillCursor>
{
    private readonly byte _kind; // 0: start, 1: up to Last, 2: complete

    private BackfillCursor(byte kind, ObjectId? last)
    {
        _kind = kind;
        Last = last;
    }

    public static BackfillCursor Start => default;

    public static BackfillCursor Complete => new(2, null);

    public static BackfillCursor FromObject(ObjectId last) => new(1, last);

    /// <summary>The last object covered; null if the cursor is at the start or complete.</summary>
    public ObjectId? Last { get; }

    public bool IsComplete => _kind == 2;

    public bool IsAtStart => _kind == 0;

    public bool Covers(ObjectId id) => _kind == 2 || (_kind == 1 && id.CompareTo(Last) <= 0);

    public int CompareTo(BackfillCursor other) =>
        _kind != other._kind ? _kind.CompareTo(other._kind)
        : _kind == 1 ? Last!.CompareTo(other.Last)
        : 0;

    public override string ToString() =>
        _kind switch
        {
            0 => "MIN",
            2 => "MAX",
            _ => Last!.ToString(),
        };
}
