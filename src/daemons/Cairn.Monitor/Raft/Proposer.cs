using System.Collections.Concurrent;
using System.Threading.Channels;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Monitor.Accounts;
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
/// Batches changes while the previous entry is in flight, and proposes them as one entry. A rack failure therefore
/// costs a few epochs rather than hundreds.
/// </summary>
/// <remarks>
/// A single loop takes the pending proposals, applies them in a trial run, and replicates them without the commands
/// that were refused. Pending proposals exist only in memory. A proposal ends only when its entry has been committed and
/// applied, so a crash loses no acknowledged change.
/// </remarks>
internal sealed class Proposer(
    IRaftCluster cluster,
    Func<long> getLeaderTerm,
    StateFeed feed,
    Func<Limits> limits,
    Func<uint> featureLevel,
    TimeSpan timeout,
    ClusterClock clock,
    ILogger logger
)
{
    private const int MaxChangesPerEntry = 1024;
    private const int MaxPending = 16_384;

    /// <summary>
    /// An entry ends once it reaches this size. Replicating a much larger one would outlast the election timeout.
    /// </summary>
    private const int EntryBytes = 1 << 20;

    /// <summary>
    /// A command above this size counts as large. A sender may have only one large command pending, so that it cannot
    /// delay others by more than one entry.
    /// </summary>
    private const int SmallCommandBytes = 4 << 10;

    /// <summary>
    /// A command with more volumes or namespaces counts as large, because the cost of applying it grows with each.
    /// </summary>
    private const int SmallCommandTargets = 8;

    /// <summary>The rate at which one sender's large commands may fill the log, whether they succeed or not.</summary>
    private const double LargeCommandBytesPerSecond = 1 << 20;

    private const double MaxCooldownSeconds = 2;

    /// <summary>For each sender, the gate that lets one of its large commands through at a time.</summary>
    private readonly ConcurrentDictionary<string, SemaphoreSlim> _largeCommandGates = [];

    private readonly Channel<Proposal> _pending = Channel.CreateBounded<Proposal>(
        new BoundedChannelOptions(MaxPending) { SingleReader = true }
    );

    private volatile Task _entryInFlight = Task.CompletedTask;

    /// <summary>The latest term in which this leader is known to have applied the entries of all earlier leaders.</summary>
    private long _caughtUpTerm;

    /// <summary>Completes when the entry that has already been given its time, if any, is applied or has failed.</summary>
    public Task EntryInFlight => _entryInFlight;

    /// <summary>
    /// The callback that is awaited before a membership change, and before the first refusal of a term. See
    /// <see cref="RaftNode.WaitForStableMembershipAsync"/>.
    /// </summary>
    public Func<CancellationToken, Task> WaitForStableMembershipAsync { get; init; } = static _ => Task.CompletedTask;

    /// <summary>
    /// This monitor's name, such as "mon.a". It is recorded as the sender of commands that have none.
    /// </summary>
    public string Name { get; init; } = "";

    /// <summary>Returns the reason why changes are currently refused, or null if they are allowed.</summary>
    public Func<CancellationToken, ValueTask<string?>> GetRefusalReasonAsync { get; init; } = static _ => default;

    /// <summary>Whether a change is allowed despite the refusal, because it resolves the cause.</summary>
    public Func<Change, bool> ResolvesRefusal { get; init; } = static _ => false;

    /// <summary>Proposes a change and waits until it is committed and applied locally.</summary>
    /// <exception cref="NotRaftLeaderException">
    /// This monitor is not the leader, or lost leadership in the meantime.
    /// </exception>
    /// <exception cref="TimeoutException">
    /// No quorum confirmed the change in time. It may still be committed later.
    /// </exception>
    public async Task<ChangeResult> ProposeAsync(Change change, CancellationToken cancellationToken)
    {
        RecordSender(change);

        Proposal proposal = new(change, CallMeter.CurrentAccount);
        if (change.Command is not null && IsLarge(change.Command))
        {
            // A sender may have only one large command pending, so that it cannot delay the others. EnqueueLargeAsync
            // releases the gate in the background, even if this call is canceled.
            SemaphoreSlim gate = _largeCommandGates.GetOrAdd(change.Sender.Entity, static _ => new SemaphoreSlim(1, 1));
            await gate.WaitAsync(cancellationToken);
            _ = EnqueueLargeAsync(proposal, gate);
        }
        else
        {
            await _pending.Writer.WriteAsync(proposal, cancellationToken);
        }

        return await proposal.Result.WaitAsync(cancellationToken);
    }

    /// <summary>
    /// Records who sent a command and its command line, for the cluster log. A command without a sender comes from this
    /// monitor itself. Other changes are not modified.
    /// </summary>
    private void RecordSender(Change change)
    {
        if (change.Command is not null)
        {
            change.Sender ??= new Sender { Entity = Name };
            change.Sender.CommandLine = CommandFormatter.Format(change.Command, feed.State);
        }
    }

    /// <summary>Proposes the pending changes, with one entry in flight at a time.</summary>
    public async Task RunAsync(CancellationToken stop)
    {
        List<Proposal> batch = [];
        while (await _pending.Reader.WaitToReadAsync(stop))
        {
            batch.Clear();
            TakePendingProposals(batch);

            await RemoveRefusedProposalsAsync(batch, stop);
            if (batch.Count == 0)
            {
                continue;
            }

            await ProposeBatchAsync(batch, stop);
        }
    }

    /// <summary>Refuses proposals and removes them from the batch while the map history is incomplete.</summary>
    private async Task RemoveRefusedProposalsAsync(List<Proposal> batch, CancellationToken stop)
    {
        bool isLeader = getLeaderTerm() != 0;
        if (!isLeader)
        {
            return; // The batch fails later, when it is replicated.
        }

        string? refusalReason = await GetRefusalReasonAsync(stop);
        if (refusalReason is not null)
        {
            RefuseAndRemoveProposals(batch, refusalReason);
        }
    }

    /// <summary>Moves pending proposals into the empty batch until it fills an entry or none is left.</summary>
    private void TakePendingProposals(List<Proposal> batch)
    {
        int bytes = 0;
        while (batch.Count < MaxChangesPerEntry && bytes < EntryBytes)
        {
            if (!_pending.Reader.TryRead(out Proposal? proposal))
            {
                return;
            }

            batch.Add(proposal);
            bytes += proposal.Change.CalculateSize();
        }
    }

    /// <summary>Refuses the proposals and removes them from the batch, except those that resolve the refusal.</summary>
    private void RefuseAndRemoveProposals(List<Proposal> batch, string reason)
    {
        // ResolvesRefusal is called only once for each proposal, because its result may change between calls.
        Proposal[] refused = [.. batch.Where(proposal => !ResolvesRefusal(proposal.Change))];
        foreach (Proposal proposal in refused)
        {
            proposal.Complete(ChangeResult.Refused(ErrorCode.HistoryDiverged, reason));
        }

        batch.RemoveAll(refused.Contains);
    }

    private static bool IsLarge(Command command)
    {
        if (command.CalculateSize() > SmallCommandBytes)
        {
            return true;
        }

        int targets = command.Volume?.Volumes.Count ?? command.SnapshotCreate?.Namespaces.Count ?? 0;
        return targets > SmallCommandTargets;
    }

    /// <summary>
    /// Queues a large command. The caller has acquired the sender's gate. It is released when the proposal has ended
    /// and a cooldown has passed, even if the sender no longer waits for the result.
    /// </summary>
    private async Task EnqueueLargeAsync(Proposal proposal, SemaphoreSlim gate)
    {
        await _pending.Writer.WriteAsync(proposal);
        await ((Task)proposal.Result).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        double secondsAtAllowedRate = proposal.Change.CalculateSize() / LargeCommandBytesPerSecond;
        double cooldownSeconds = Math.Min(secondsAtAllowedRate, MaxCooldownSeconds);
        await Task.Delay(TimeSpan.FromSeconds(cooldownSeconds), clock.Time);
        gate.Release();
    }

    /// <summary>Proposes a batch as soon as it may be, and publishes that as <see cref="EntryInFlight"/>.</summary>
    private async Task ProposeBatchAsync(List<Proposal> batch, CancellationToken stop)
    {
        // A membership change can begin only after the previous one has taken effect.
        bool changesMembership = batch.Exists(static p => MembershipChangeClassifier.IsMembershipChange(p.Change));
        if (changesMembership)
        {
            bool isStable = await TryWaitForStableMembershipAsync(batch, stop);
            if (!isStable)
            {
                return; // The wait has already failed the proposals.
            }
        }

        TaskCompletionSource settled = new(TaskCreationOptions.RunContinuationsAsynchronously);
        _entryInFlight = settled.Task;
        try
        {
            await ProposeEntryAsync(batch, stop);
        }
        finally
        {
            settled.SetResult();
        }
    }

    /// <summary>
    /// Applies the changes in a trial run, and then replicates them. Once in the log, a change that cannot be applied
    /// would crash every monitor, and again on each restart.
    /// </summary>
    private async Task ProposeEntryAsync(List<Proposal> batch, CancellationToken stop)
    {
        long term = getLeaderTerm();
        LogEntry entry = CreateEntry(batch);
        MonitorState before = feed.State;
        EntryMeter meter = new([.. batch.Select(static proposal => proposal.Account)]);
        AppliedEntry trial;
        try
        {
            trial = meter.ApplyAsTrial(before, entry);
        }
        catch (Exception exception) when (batch.Count == 1)
        {
            RefuseAsInternalError(batch[0], entry.Changes[0].KindCase, exception);
            return;
        }
        catch (Exception)
        {
            // Each change gets its own entry, so that only those that cannot be applied are refused.
            foreach (Proposal proposal in batch)
            {
                await ProposeBatchAsync([proposal], stop);
            }

            return;
        }

        bool hasRefusals = RefusedCommandFilter.ReplaceRefusedCommands(entry, trial);
        if (hasRefusals && term != _caughtUpTerm)
        {
            await CatchUpAndProposeAgainAsync(batch, term, stop);
            return;
        }

        meter.ChargeLog(entry);
        ProposalBatch proposals = new([.. batch], before, trial, term);
        await ReplicateAsync(entry, proposals, stop);
    }

    /// <summary>
    /// Repeats a trial once this leader has applied its entire log. A refusal is not evaluated again when its entry is
    /// applied, so it must not be based on a state that lacks a change that an earlier leader has acknowledged.
    /// </summary>
    private async Task CatchUpAndProposeAgainAsync(List<Proposal> batch, long term, CancellationToken stop)
    {
        // The membership is stable only once every entry has been applied, because any of them may change it.
        bool hasCaughtUp = await TryWaitForStableMembershipAsync(batch, stop);
        if (hasCaughtUp)
        {
            _caughtUpTerm = term;
            await ProposeEntryAsync(batch, stop);
        }
    }

    /// <summary>Logs and refuses a change whose trial run has thrown an exception.</summary>
    private void RefuseAsInternalError(Proposal proposal, Change.KindOneofCase kind, Exception exception)
    {
        MonitorLog.ChangeApplyFailed(logger, kind, exception);
        string message = $"internal error: the monitors cannot apply this change: {exception.Message}";
        proposal.Complete(ChangeResult.Refused(ErrorCode.Internal, message));
    }

    private LogEntry CreateEntry(List<Proposal> batch)
    {
        LogEntry entry = new()
        {
            StampUnixMs = clock.WallMs,
            ClockMs = clock.NowMs,
            Limits = limits(),
            FeatureLevel = featureLevel(),
        };
        entry.Changes.AddRange(batch.Select(static proposal => proposal.Change));
        return entry;
    }

    /// <summary>
    /// Waits until the previous membership change has taken effect. If this monitor loses its leadership or the wait
    /// times out, the batch's proposals fail.
    /// </summary>
    /// <returns>True if a membership change can begin. If false, all proposals of the batch have been failed.</returns>
    private async Task<bool> TryWaitForStableMembershipAsync(List<Proposal> batch, CancellationToken stop)
    {
        using TimeoutSource limit = new(timeout, clock.Time, stop);
        try
        {
            await WaitForStableMembershipAsync(limit.Token);
            return true;
        }
        catch (NotRaftLeaderException e)
        {
            foreach (Proposal proposal in batch)
            {
                proposal.Fail(e);
            }

            return false;
        }
        catch (OperationCanceledException) when (!stop.IsCancellationRequested)
        {
            foreach (Proposal proposal in batch)
            {
                proposal.Fail(
                    new NotRaftLeaderException("the other monitors did not confirm this monitor's leadership")
                );
            }

            return false;
        }
    }

    /// <summary>
    /// Notifies the followers of the commit immediately. They would otherwise learn of it with the next heartbeat,
    /// which is too late for the maps that they serve.
    /// </summary>
    private async Task NotifyFollowersAsync(CancellationToken stop)
    {
        try
        {
            await cluster.ForceReplicationAsync(stop);
        }
        catch (Exception e)
            when (e is OperationCanceledException or InvalidOperationException or ConsensusProtocolException)
        {
            // The followers will learn of the commit from the next heartbeat.
            MonitorLog.CommitNotificationFailed(logger, e.Message);
        }
    }

    /// <summary>
    /// Commits the entry through Raft. Applying it completes its proposals; if that does not happen, this method fails
    /// them.
    /// </summary>
    private async Task ReplicateAsync(LogEntry entry, ProposalBatch proposals, CancellationToken stop)
    {
        // A batch has the Raft term in which this monitor leads, or 0 if it does not lead.
        bool isLeader = proposals.Term != 0;
        if (!isLeader)
        {
            proposals.Fail(new NotRaftLeaderException("this monitor is not the leader"));
            return;
        }

        using TimeoutSource limit = new(timeout, clock.Time, stop);
        try
        {
            BinaryLogEntry raftEntry = CreateRaftEntry(entry, proposals);
            await cluster.ReplicateAsync(raftEntry, limit.Token);

            // Normally the entry has been applied and its proposals are complete, so failing them has no effect. They
            // are still pending only if another leader's entry has replaced this one.
            proposals.Fail(new NotRaftLeaderException("the entry was discarded by a new leader"));

            // If another entry follows, replicating it notifies the followers of this commit.
            bool hasMoreProposals = _pending.Reader.TryPeek(out _);
            if (!hasMoreProposals)
            {
                _ = NotifyFollowersAsync(stop);
            }
        }
        catch (OperationCanceledException) when (!stop.IsCancellationRequested)
        {
            proposals.Fail(CreateQuorumTimeout());
        }
        catch (Exception e) when (e is InvalidOperationException or ConsensusProtocolException)
        {
            MonitorLog.ProposalFailed(logger, entry.Changes.Count, e.Message);
            proposals.Fail(new NotRaftLeaderException(e.Message));
        }
        catch (Exception e)
        {
            proposals.Fail(e);
            throw;
        }
    }

    /// <summary>Creates the error for a change whose outcome is unknown.</summary>
    private TimeoutException CreateQuorumTimeout()
    {
        string message =
            $"the change was not confirmed by a quorum of monitors within {timeout.TotalSeconds:0.#} s; "
            + "it may still take effect";
        return new TimeoutException(message);
    }

    /// <summary>Wraps an entry for Raft, with the proposals that are completed when it is applied.</summary>
    private static BinaryLogEntry CreateRaftEntry(LogEntry entry, ProposalBatch proposals)
    {
        bool changesMembership = entry.Changes.Any(MembershipChangeClassifier.IsMembershipChange);
        return new BinaryLogEntry
        {
            Content = entry.ToByteArray(),
            Term = proposals.Term,
            CommandId = changesMembership ? DurableRaftLog.MembershipChangeCommandId : null,
            Context = proposals,
        };
    }
}
