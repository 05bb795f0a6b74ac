using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Simulation.History;

/// <summary>One operation by one client on one object, with its steps, timing and reply.</summary>
public sealed class Operation
{
    public required int Client { get; init; }

    /// <summary>The request ID. The client library reveals it only in a successful reply.</summary>
    public RequestId Id { get; set; }

    public required ObjectId Object { get; init; }

    public required IReadOnlyList<ObjectOp> Steps { get; init; }

    public required long InvokedUs { get; init; }

    /// <summary>
    /// The time of the reply, or long.MaxValue if there is none, in which case the operation may take effect at any
    /// time or never.
    /// </summary>
    public long AnsweredUs { get; set; } = long.MaxValue;

    public OsdOpReply? Reply { get; set; }

    public bool IsAnswered => Reply is not null;
}
