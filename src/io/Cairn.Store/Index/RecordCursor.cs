namespace Cairn.Store.Index;

/// <summary>Iterates over records in key order. The spans are valid until it moves.</summary>
internal abstract class RecordCursor : IDisposable
{
    public abstract ReadOnlySpan<byte> Key { get; }

    public abstract ReadOnlySpan<byte> Value { get; }

    public abstract bool IsTombstone { get; }

    /// <summary>Whether the record is a tombstone that is known to hide nothing.</summary>
    public virtual bool IsObsolete => false;

    /// <summary>
    /// Whether it has stopped before its end, because a page is missing from its <see cref="PageSet"/>.
    /// </summary>
    public bool IsBlocked { get; protected set; }

    public abstract bool MoveNext();

    public virtual void Dispose() { }
}
