using System.Threading.Channels;
using Cairn.Messaging;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Membership;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;
using DotNext.Net.Cluster.Consensus;
using DotNext.Net.Cluster.Consensus.Raft;
using Google.Protobuf;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Raft;

/// <summary>
/// Gathers changes while the previous entry is in flight, and proposes them as one entry. So a failed rack costs a few epochs, not
/// hundreds.
/// </summary>
internal sealed class Proposer(
    IRaftCluster cluster,
    Func<long> leadTerm,
    StateFeed feed,
    Func<Limits> limits,
    Func<uint> rules,
    TimeSpan timeout,
    ClusterClock clock,
    ILogger logger)
{
    /// <summary>Awaited before the members change: see <see cref="RaftNode.SettleAsync"/>.</summary>
    public Func<CancellationToken, Task> SettleAsync { get; init; } = static _ => Task.CompletedTask;

    /// <summary>This monitor's name, such as "mon.a". It is the sender of commands that have no other.</summary>
    public string Name { get; init; } = "";

    private const int ChangesPerEntryMax = 1024;
    private const int WaitingMax = 16_384;

    private readonly Channel<Proposal> _waiting = Channel.CreateBounded<Proposal>(
        new BoundedChannelOptions(WaitingMax) { SingleReader = true });

    /// <summary>Why nothing may be changed now; null: it may.</summary>
    public Func<CancellationToken, ValueTask<string?>> ObjectionAsync { get; init; } = static _ => default;

    /// <summary>Whether a change is allowed despite the objection, because it resolves it.</summary>
    public Func<Change, bool> EndsObjection { get; init; } = static _ => false;

    /// <summary>Has a change committed and applied here.</summary>
    /// <exception cref="NotLeadingException">This monitor is not the leader, or lost the lead meanwhile.</exception>
    /// <exception cref="TimeoutException">No quorum confirmed it in time; it may still be committed later.</exception>
    public async Task<ChangeResult> ProposeAsync(Change change, CancellationToken cancellationToken)
    {
        if (change.Command is { } command)
        {
            change.Sender ??= new Sender { Who = Name };
            change.Sender.Words = CommandWords.Of(command, feed.State.Map);
        }

        Proposal proposal = new(change);
        await _waiting.Writer.WriteAsync(proposal, cancellationToken);
        return await proposal.Result.WaitAsync(cancellationToken);
    }

    public async Task RunAsync(CancellationToken stop)
    {
        List<Proposal> batch = [];
        while (await _waiting.Reader.WaitToReadAsync(stop))
        {
            batch.Clear();
            while (batch.Count < ChangesPerEntryMax && _waiting.Reader.TryRead(out Proposal? proposal))
            {
                batch.Add(proposal);
            }

            if (leadTerm() != 0 && await ObjectionAsync(stop) is { } why)
            {
                Proposal[] refused = [.. batch.Where(p => !EndsObjection(p.Change))]; // Ask once: the answer may change.
                Array.ForEach(refused, p => p.Complete(ChangeResult.Refused(ErrorCode.HistoryDiverged, why)));
                batch.RemoveAll(refused.Contains);
                if (batch.Count == 0)
                {
                    continue;
                }
            }

            await ProposeAsync(batch, stop);
        }
    }

    /// <summary>
    /// Tries the changes out first. A change that can't be applied would crash every monitor once it is in the log, and again at each
    /// start.
    /// </summary>
    private async Task ProposeAsync(List<Proposal> batch, CancellationToken stop)
    {
        if (batch.Exists(static p => MemberChanges.IsOne(p.Change)) && !await TrySettleAsync(batch, stop))
        {
            return;
        }

        (uint version, long now) = (rules(), clock.NowMs);
        LogEntry entry = new()
        {
            StampUnixMs = version >= Rules.OneHistory ? clock.WallMs : now, ClockMs = now, Limits = limits(), Rules = version,
        };
        entry.Changes.AddRange(batch.Select(p => p.Change));
        MonitorState before = feed.State;
        AppliedEntry tried;
        try
        {
            tried = before.Apply(entry);
            tried = CostlyRefusals.TakeOut(entry, tried.Results) ? before.Apply(entry) : tried;
        }
        catch (Exception bug) when (batch.Count == 1)
        {
            MonitorLog.ChangeBroken(logger, entry.Changes[0].KindCase, bug);
            batch[0].Complete(ChangeResult.Refused(ErrorCode.Internal, $"the monitors can't apply this, which is a bug: {bug.Message}"));
            return;
        }
        catch (Exception)
        {
            foreach (Proposal one in batch)
            {
                await ProposeAsync([one], stop);
            }

            return;
        }

        await ReplicateAsync(entry, new ProposalBatch([.. batch], before, tried, leadTerm()), stop);
    }

    private async Task<bool> TrySettleAsync(List<Proposal> batch, CancellationToken stop)
    {
        using TimeoutSource limit = new(timeout, clock.Time, stop);
        try
        {
            await SettleAsync(limit.Token);
            return true;
        }
        catch (Exception e) when (e is NotLeadingException || (e is OperationCanceledException && !stop.IsCancellationRequested))
        {
            batch.ForEach(p => p.Fail(e as NotLeadingException ?? new NotLeadingException("the other monitors do not confirm the lead")));
            return false;
        }
    }

    // Tells the followers at once what is committed. They would otherwise learn it with the next heartbeat, which is too late for the maps
    // that they serve.
    private async Task TellFollowersAsync(CancellationToken stop)
    {
        try
        {
            await cluster.ForceReplicationAsync(stop);
        }
        catch (Exception e) when (e is OperationCanceledException or InvalidOperationException or ConsensusProtocolException)
        {
            // The next heartbeat tells them.
            MonitorLog.FollowersNotTold(logger, e.Message);
        }
    }

    private async Task ReplicateAsync(LogEntry entry, ProposalBatch proposals, CancellationToken stop)
    {
        if (proposals.Term == 0)
        {
            proposals.Fail(new NotLeadingException("another monitor leads, or none"));
            return;
        }

        using TimeoutSource limit = new(timeout, clock.Time, stop);
        try
        {
            int? mark = entry.Changes.Any(MemberChanges.IsOne) ? FlushingWal.MembersChange : null;
            await cluster.ReplicateAsync(
                new BinaryLogEntry { Content = entry.ToByteArray(), Term = proposals.Term, CommandId = mark, Context = proposals },
                limit.Token);
            // The entry is applied by now, so its proposals are complete. If they are not, another leader's entry has replaced it.
            proposals.Fail(new NotLeadingException("the entry was given up by a new leader"));
            if (!_waiting.Reader.TryPeek(out _))
            {
                _ = TellFollowersAsync(stop);
            }
        }
        catch (OperationCanceledException) when (!stop.IsCancellationRequested)
        {
            proposals.Fail(new TimeoutException(
                $"no quorum of monitors confirmed the change within {timeout.TotalSeconds:0.#} s; it may still take effect"));
        }
        catch (Exception e) when (e is InvalidOperationException or ConsensusProtocolException)
        {
            MonitorLog.ProposalFailed(logger, entry.Changes.Count, e.Message);
            proposals.Fail(new NotLeadingException(e.Message));
        }
        catch (Exception e)
        {
            proposals.Fail(e);
            throw;
        }
    }
}
