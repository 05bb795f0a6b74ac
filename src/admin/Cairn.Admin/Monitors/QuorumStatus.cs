using System.Text.Json.Serialization;
using Cairn.Admin.Status;
using Cairn.Messaging.Wire;

namespace Cairn.Admin.Monitors;

/// <summary>The monitors and their quorum.</summary>
/// <param name="Leader">The leader's name, or empty if there is none.</param>
/// <param name="AnsweredBy">The monitor that reported this.</param>
public sealed record QuorumStatus(
    string Leader,
    ulong Term,
    IReadOnlyList<MonitorStatus> Monitors,
    ulong CommitIndex,
    string AnsweredBy
)
{
    /// <summary>
    /// A sentence that explains why there is no quorum, or null if there is one or the reason is unknown.
    /// </summary>
    [JsonIgnore]
    public string? Problem { get; init; }

    /// <summary>What to do if there is no quorum, safest first.</summary>
    public IReadOnlyList<HealthRemedy> Remedies { get; init; } = [];

    internal static QuorumStatus From(MonStatReply reply)
    {
        IEnumerable<MonitorStatus> monitors = reply.Monitors.Select(static m => new MonitorStatus(
            m.Name,
            m.Address,
            m.RaftAddress,
            m.InQuorum,
            m.Joining
        ));
        return new QuorumStatus(reply.Leader, reply.Term, [.. monitors], reply.CommitIndex, reply.AnsweredBy);
    }
}

/// <summary>One monitor.</summary>
/// <param name="Joining">Whether the monitor has been added, but does not vote yet.</param>
/// <param name="Reachable">
/// Whether it responded to a probe. Null if it was not probed, because the leader reports on all monitors.
/// </param>
public sealed record MonitorStatus(
    string Name,
    string Address,
    string RaftAddress,
    bool InQuorum,
    bool Joining,
    bool? Reachable = null
);

/// <summary>A backup of the monitors' state, which <c>cairn-mon restore</c> accepts.</summary>
/// <param name="IsComplete">False if it lacks a service key that the caller may not read.</param>
public sealed record MonitorBackup(uint Epoch, ReadOnlyMemory<byte> Content, bool IsComplete);
