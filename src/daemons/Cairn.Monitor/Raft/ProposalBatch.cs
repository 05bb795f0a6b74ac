using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.Raft;

/// <summary>The changes of one log entry in flight. This object accompanies the entry until it is applied.</summary>
/// <param name="before">The state that the entry was tried out on.</param>
/// <param name="tried">The result of that trial.</param>
/// <param name="term">The term that it was proposed in.</param>
internal sealed class ProposalBatch(IReadOnlyList<Proposal> proposals, MonitorState before, AppliedEntry tried, long term)
{
    public long Term => term;

    /// <summary>
    /// Returns the result of the trial if it ran on exactly this state, and otherwise null. That saves applying the entry twice, which is
    /// slow with thousands of OSDs.
    /// </summary>
    public AppliedEntry? TriedOn(MonitorState state) => ReferenceEquals(state, before) ? tried : null;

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
