using Cairn.Objects;

namespace Cairn.Pg.Info;

/// <summary>
/// The progress of backfill: the replica has every object up to and including this one. <see cref="Complete"/> marks a
/// fully backfilled replica.
/// </summary>
/// <remarks>Source: Ceph, <c>last_backfill</c>.</remarks>
public readonly record struct BackfillCursor : IComparable<BackfillCursor>
{
    private readonly CursorKind _kind;

    private BackfillCursor(CursorKind kind, ObjectId? last)
    {
        _kind = kind;
        Last = last;
    }

    public static BackfillCursor Start => default;

    public static BackfillCursor Complete => new(CursorKind.Complete, null);

    public static BackfillCursor FromObject(ObjectId last) => new(CursorKind.UpToLast, last);

    /// <summary>The last object covered; null if the cursor is at the start or complete.</summary>
    public ObjectId? Last { get; }

    public bool IsComplete => _kind == CursorKind.Complete;

    public bool IsAtStart => _kind == CursorKind.Start;

    /// <summary>Whether backfill has reached this object.</summary>
    public bool Covers(ObjectId id) => IsComplete || (_kind == CursorKind.UpToLast && id.CompareTo(Last) <= 0);

    public int CompareTo(BackfillCursor other)
    {
        if (_kind != other._kind)
        {
            return (int)_kind - (int)other._kind;
        }

        return _kind == CursorKind.UpToLast ? Last!.CompareTo(other.Last) : 0;
    }

    public override string ToString() =>
        _kind switch
        {
            CursorKind.Start => "MIN",
            CursorKind.Complete => "MAX",
            _ => Last!.ToString(),
        };

    /// <summary>The kinds of cursors, in the order in which they sort.</summary>
    private enum CursorKind : byte
    {
        Start = 0,
        UpToLast = 1,
        Complete = 2,
    }
}
