using Cairn.Maps.Auth;

namespace Cairn.Objects.Operations;

/// <summary>
/// One step of a compound operation on a single object. The steps of an operation are applied atomically. This class
/// describes everything that the client, the codec and the OSD need to know about a step; its effect on an object is
/// implemented in <c>Cairn.Pg/Ops</c>.
/// </summary>
/// <remarks>Buffers are borrowed: the caller must not modify them until the operation completes.</remarks>
public abstract record ObjectOp
{
    /// <summary>The name of the step type, for use in messages.</summary>
    public abstract string Kind { get; }

    public abstract StepTraits Traits { get; }

    /// <summary>Whether the step may change the object.</summary>
    public bool IsWrite => (Traits & StepTraits.Writes) != 0;

    /// <summary>The access that the client needs for this step.</summary>
    public virtual Access RequiredAccess => IsWrite ? Access.Write : Access.Read;

    /// <summary>The bytes of data and values that the step carries outside the header.</summary>
    public virtual long PayloadBytes => 0;

    /// <summary>
    /// An estimate of the number of bytes that the step returns, capped at the size of a typical object.
    /// </summary>
    public virtual long ReplyBytes => 0;

    /// <summary>
    /// The range that the step writes or compares. It must not extend beyond the maximum object size.
    /// </summary>
    public virtual (ulong Offset, ulong Length) Extent => default;

    /// <summary>The name of the xattr that the step accesses, if any.</summary>
    public virtual string? Xattr => null;

    /// <summary>The omap keys that the step accesses.</summary>
    public virtual IReadOnlyList<string> OmapKeys => [];

    /// <summary>The namespaces that a step on a PG covers. An empty list means all of them.</summary>
    public virtual IReadOnlyList<string> Namespaces => [];

    /// <summary>All names and keys that the step carries.</summary>
    public virtual IReadOnlyList<string> Names => Xattr is { } name ? [name] : OmapKeys;

    /// <summary>
    /// The reason why the step is invalid regardless of the object and the limits, or null if it is valid. An invalid
    /// step cannot be encoded.
    /// </summary>
    public virtual string? ValidationError => null;

    /// <returns>The validation error, or null if the end of the range fits in 64 bits.</returns>
    protected static string? CheckOverflow(ulong offset, ulong length) =>
        offset + length < offset ? $"offset {offset} plus length {length} overflows 64 bits" : null;
}
