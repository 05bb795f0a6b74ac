using Cairn.Maps.Auth;

namespace Cairn.Objects.Operations;

/// <summary>
/// One step of a compound operation on one object. All steps of an operation are applied, or none. A step tells here all that client, wire
/// and OSD must know of it; what it does to an object is in <c>Cairn.Pg/Ops</c>.
/// </summary>
/// <remarks>Buffers are lent: they stay untouched until the operation is answered.</remarks>
public abstract record ObjectOp
{
    /// <summary>The name of this kind of step in messages.</summary>
    public abstract string Kind { get; }

    public abstract StepTraits Traits { get; }

    /// <summary>Whether the step may change the object.</summary>
    public bool IsWrite => (Traits & StepTraits.Writes) != 0;

    /// <summary>The access that the client needs for this step.</summary>
    public virtual Access Needs => IsWrite ? Access.Write : Access.Read;

    /// <summary>The bytes of data and values that the step carries outside the header.</summary>
    public virtual long PayloadBytes => 0;

    /// <summary>An estimate of how many bytes the step returns. It is at most the size of a typical object.</summary>
    public virtual long AnswerBytes => 0;

    /// <summary>The range that the step writes or compares. It must lie within the maximum object size.</summary>
    public virtual (ulong Offset, ulong Length) Extent => default;

    /// <summary>The xattr that the step names, if any.</summary>
    public virtual string? Xattr => null;

    /// <summary>The omap keys that the step names.</summary>
    public virtual IReadOnlyList<string> OmapKeys => [];

    /// <summary>The namespaces that a step on a PG covers. An empty list means all of them.</summary>
    public virtual IReadOnlyList<string> Namespaces => [];

    /// <summary>All names and keys that the step carries.</summary>
    public virtual IReadOnlyList<string> Names => Xattr is { } name ? [name] : OmapKeys;

    /// <summary>What is wrong with the step regardless of object and limits, or null. A step with a fault can't be encoded.</summary>
    public virtual string? Fault => null;

    /// <returns>Null if the range ends within 64 bits.</returns>
    protected static string? Overflow(ulong offset, ulong length) =>
        offset + length < offset ? $"{length} bytes at {offset} overflow 64 bits" : null;
}
