using System.Collections.Concurrent;
using System.Threading.Channels;
using Cairn.Maps.Commands;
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
/// Batches changes while the previous entry is in flight, and proposes them as one entry. A rack failure therefore
/// costs a few epochs rather than hundreds.
/// </summary>
internal sealed class Proposer(
    IRaftCluster cluster,
    Func<long> leadTerm,
    StateFeed feed,
    Func<Limits> limits,
    Func<uint> featureLevel,
    TimeSpan timeout,
    ClusterClock clock,
    ILogger logger
)
{
    /// <summary>
    /// The callback that is awaited before a membership change. See
    /// <see cref="RaftNode.WaitForStableMembershipAsync"/>.
    /// </summary>
    public Func<CancellationToken, Task> WaitForStableMembershipAsync { get; init; } = static _ => Task.CompletedTask;

    /// <summary>
    /// This monitor's name, such as "mon.a". It is recorded as the sender of commands that have none.
    /// </summary>
    public string Name { get; init; } = "";

    private const int MaxChangesPerEntry = 1024;
    private const int MaxPending = 16_384;

    /// <summary>
    /// An entry ends once it reaches this size. Replicating a much larger one would outlast the election timeout.
    /// </summary>
    private const int EntryBytes = 1 << 20;

    /// <summary>
    /// A sender may have only one larger command pending, so that it cannot delay others by more than one entry.
    /// </summary>
    private const int SmallCommandBytes = 4 << 10;

    /// <summary>
    /// A command with more volumes or namespaces counts as large, because the cost of applying it grows with each.
    /// </summary>
    private const int SmallCommandTargets = 8;

    /// <summary>The rate at which one sender's large commands may fill the log, whether they succeed or not.</summary>
    private const double LargeCommandBytesPerSecond = 1 << 20;

    private const double MaxCooldownSeconds = 2;

    private readonly ConcurrentDictionary<string, SemaphoreSlim> _largeCommandGates = [];

    private readonly Channel<Proposal> _pending = Channel.CreateBounded<Proposal>(
        new BoundedChannelOptions(MaxPending) { SingleReader = true }
    );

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
        if (change.Command is { } command)
        {
            change.Sender ??= new Sender { Entity = Name };
            change.Sender.CommandLine = CommandFormatter.Format(command, feed.State);
        }

        Proposal proposal = new(change);
        if (change.Command is not null && IsLarge(change.Command))
        {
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

    public async Task RunAsync(CancellationToken stop)
    {
        List<Proposal> batch = [];
        while (await _pending.Reader.WaitToReadAsync(stop))
        {
            batch.Clear();
            for (
                int bytes = 0;
                batch.Count < MaxChangesPerEntry
                    && bytes < EntryBytes
                    && _pending.Reader.TryRead(out Proposal? proposal);

            )
            {
                batch.Add(proposal);
                bytes += proposal.Change.CalculateSize();
            }

            if (leadTerm() != 0 && await GetRefusalReasonAsync(stop) is { } reason)
            {
                // Evaluate only once, because the result may change.
                Proposal[] refused = [.. batch.Where(p => !ResolvesRefusal(p.Change))];
                Array.ForEach(refused, p => p.Complete(ChangeResult.Refused(ErrorCode.HistoryDiverged, reason)));
                batch.RemoveAll(refused.Contains);
                if (batch.Count == 0)
                {
                    continue;
                }
            }

            await ProposeAsync(batch, stop);
        }
    }

    private static bool IsLarge(Command command) =>
        command.CalculateSize() > SmallCommandBytes
        || (command.Volume?.Volumes.Count ?? command.SnapshotCreate?.Namespaces.Count) > SmallCommandTargets;

    /// <summary>The gate is held until the proposal has ended, even if its sender no longer waits for it.</summary>
    private async Task EnqueueLargeAsync(Proposal proposal, SemaphoreSlim gate)
    {
        await _pending.Writer.WriteAsync(proposal);
        await ((Task)proposal.Result).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        double cooldown = Math.Min(proposal.Change.CalculateSize() / LargeCommandBytesPerSecond, MaxCooldownSeconds);
        await Task.Delay(TimeSpan.FromSeconds(cooldown), clock.Time);
        gate.Release();
    }

    /// <summary>
    /// Applies the changes in a trial run before replicating them. Once in the log, a change that cannot be applied
    /// would crash every monitor, and again on each restart.
    /// </summary>
    private async Task ProposeAsync(List<Proposal> batch, CancellationToken stop)
    {
        if (
            batch.Exists(static p => MembershipChangeClassifier.IsMembershipChange(p.Change))
            && !await TryWaitForStableMembershipAsync(batch, stop)
        )
        {
            return;
        }

        LogEntry entry = new()
        {
            StampUnixMs = clock.WallMs,
            ClockMs = clock.NowMs,
            Limits = limits(),
            FeatureLevel = featureLevel(),
        };
        entry.Changes.AddRange(batch.Select(p => p.Change));
        MonitorState before = feed.State;
        AppliedEntry trial;
        try
        {
            trial = before.Apply(entry);
            trial = ExpensiveCommandFilter.ReplaceRefusedCommands(entry, trial.Results) ? before.Apply(entry) : trial;
        }
        catch (Exception exception) when (batch.Count == 1)
        {
            MonitorLog.ChangeApplyFailed(logger, entry.Changes[0].KindCase, exception);
            batch[0]
                .Complete(
                    ChangeResult.Refused(
                        ErrorCode.Internal,
                        $"internal error: the monitors cannot apply this change: {exception.Message}"
                    )
                );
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

        await ReplicateAsync(entry, new ProposalBatch([.. batch], before, trial, leadTerm()), stop);
    }

    private async Task<bool> TryWaitForStableMembershipAsync(List<Proposal> batch, CancellationToken stop)
    {
        using TimeoutSource limit = new(timeout, clock.Time, stop);
        try
        {
            await WaitForStableMembershipAsync(limit.Token);
            return true;
        }
        catch (Exception e)
            when (e is NotRaftLeaderException || (e is OperationCanceledException && !stop.IsCancellationRequested))
        {
            batch.ForEach(p =>
                p.Fail(
                    e as NotRaftLeaderException
                        ?? new NotRaftLeaderException("the other monitors did not confirm this monitor's leadership")
                )
            );
            return false;
        }
    }

    // Notifies the followers of the commit immediately. They would otherwise learn of it with the next heartbeat, which
    // is too late for the maps that they serve.
    private async Task NotifyFollowersAsync(CancellationToken stop)
    {
        try
        {
            await cluster.ForceReplicationAsync(stop);
        }
        catch (Exception e)
            when (e is OperationCanceledException or InvalidOperationException or ConsensusProtocolException)
        {
            // The next heartbeat notifies them.
            MonitorLog.CommitNotificationFailed(logger, e.Message);
        }
    }

    private async Task ReplicateAsync(LogEntry entry, ProposalBatch proposals, CancellationToken stop)
    {
        if (proposals.Term == 0)
        {
            proposals.Fail(new NotRaftLeaderException("this monitor is not the leader"));
            return;
        }

        using TimeoutSource limit = new(timeout, clock.Time, stop);
        try
        {
            int? commandId = entry.Changes.Any(MembershipChangeClassifier.IsMembershipChange)
                ? DurableRaftLog.MembershipChangeCommandId
                : null;
            await cluster.ReplicateAsync(
                new BinaryLogEntry
                {
                    Content = entry.ToByteArray(),
                    Term = proposals.Term,
                    CommandId = commandId,
                    Context = proposals,
                },
                limit.Token
            );
            // The entry is applied by now, so its proposals are complete. If they are not, another leader's entry has
            // replaced it.
            proposals.Fail(new NotRaftLeaderException("the entry was discarded by a new leader"));
            if (!_pending.Reader.TryPeek(out _))
            {
                _ = NotifyFollowersAsync(stop);
            }
        }
        catch (OperationCanceledException) when (!stop.IsCancellationRequested)
        {
            proposals.Fail(
                new TimeoutException(
                    $"the change was not confirmed by a quorum of monitors within {timeout.TotalSeconds:0.#} s; it may still take effect"
                )
            );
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
}
