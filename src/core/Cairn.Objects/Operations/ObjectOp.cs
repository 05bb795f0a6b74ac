using Cairn.Maps.Auth;

namespace Cairn.Objects.Operations;

/// <summary>
/// One step of a compound operation on one object. All steps of an operation are applied, or none. A step tells here all that client, wire
/// and OSD must know of it; what it does to an object is in <c>Cairn.Pg/Ops</c>.
/// </summary>
/// <remarks>Buffers are lent: they stay untouched until the operation is answered.</remarks>
public abstract record ObjectOp
{
    /// <summary>How messages call this kind of step.</summary>
    public abstract string Kind { get; }

    public abstract StepTraits Traits { get; }

    /// <summary>Whether the step may change the object.</summary>
    public bool IsWrite => (Traits & StepTraits.Writes) != 0;

    /// <summary>What its client must be allowed to do.</summary>
    public virtual Access Needs => IsWrite ? Access.Write : Access.Read;

    /// <summary>Data and values that it carries beside the header, bytes.</summary>
    public virtual long PayloadBytes => 0;

    /// <summary>How much it returns, bytes: a guess, at most that of an object of the usual size.</summary>
    public virtual long AnswerBytes => 0;

    /// <summary>Where the data lies that it writes or compares: the object must be allowed to reach so far.</summary>
    public virtual (ulong Offset, ulong Length) Extent => default;

    /// <summary>The xattr that it is about.</summary>
    public virtual string? Xattr => null;

    /// <summary>The omap entries that it is about.</summary>
    public virtual IReadOnlyList<string> OmapKeys => [];

    /// <summary>The namespaces that a step on a PG is about; none: all of them.</summary>
    public virtual IReadOnlyList<string> Namespaces => [];

    /// <summary>All names and keys that it carries.</summary>
    public virtual IReadOnlyList<string> Names => Xattr is { } name ? [name] : OmapKeys;

    /// <summary>What is wrong with it whatever the object and the limits are. The wire has no form for such a step.</summary>
    public virtual string? Fault => null;

    /// <returns>Null if the range ends within 64 bits.</returns>
    protected static string? Overflow(ulong offset, ulong length) =>
        offset + length < offset ? $"{length} bytes at {offset} overflow 64 bits" : null;
}
