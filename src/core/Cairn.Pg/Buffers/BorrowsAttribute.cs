namespace Cairn.Pg.Buffers;

/// <summary>The moment at which the shell reuses a buffer that it has lent to a PG.</summary>
internal enum Until
{
    /// <summary>
    /// The effects of the current input have been executed. This applies to the data of messages and reads.
    /// </summary>
    InputEnds,

    /// <summary>
    /// The client's request has been answered, dropped or parked, which a new interval can cause at any time. This
    /// applies to the request's payload and to the buffers from <see cref="PgEnvironment.Allocate"/>.
    /// </summary>
    RequestEnds,
}

/// <summary>
/// Declares that a class, a field or the callbacks of a method hold borrowed buffers, and stop using them in time. All
/// other state must hold arrays or <see cref="Owned{T}"/> values. <c>BufferOwnershipTests</c> checks the declarations,
/// and the simulator checks their truth.
/// </summary>
[AttributeUsage(AttributeTargets.Class | AttributeTargets.Field | AttributeTargets.Method, Inherited = false)]
internal sealed class BorrowsAttribute(Until until) : Attribute
{
    public Until Until { get; } = until;
}
