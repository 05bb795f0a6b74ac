using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.Raft;

/// <summary>The changes of one log entry in flight. This object accompanies the entry until it is applied.</summary>
/// <param name="before">The state on which the trial run applied the entry.</param>
/// <param name="trialResult">The result of the trial run.</param>
/// <param name="term">The term in which the entry was proposed, or 0 if this monitor is not the leader.</param>
internal sealed class ProposalBatch(
    IReadOnlyList<Proposal> proposals,
    MonitorState before,
    AppliedEntry trialResult,
    long term
)
{
    public long Term => term;

    /// <summary>
    /// Returns the result of the trial run if it used exactly this state, and otherwise null. This avoids applying the
    /// entry twice, which is slow with thousands of OSDs.
    /// </summary>
    public AppliedEntry? GetDryRunResult(MonitorState state) => ReferenceEquals(state, before) ? trialResult : null;

    public void Complete(IReadOnlyList<ChangeResult> results)
    {
        for (int i = 0; i < results.Count; i++)
        {
            proposals[i].Complete(results[i]);
        }
    }

    public void Fail(Exception reason)
    {
        foreach (Proposal proposal in proposals)
        {
            proposal.Fail(reason);
        }
    }
}
