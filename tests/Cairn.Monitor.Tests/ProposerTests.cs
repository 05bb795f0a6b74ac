using System.Reflection;
using Cairn.Maps.Commands;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using DotNext.IO.Log;
using DotNext.Net.Cluster.Consensus.Raft;
using Google.Protobuf;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Monitor.Tests;

public sealed class ProposerTests
{
    [Fact]
    public async Task A_change_that_cannot_be_applied_is_refused_without_affecting_others()
    {
        StateFeed feed = new();
        feed.Publish(MonitorState.Empty.Apply(
            new LogEntry { Changes = { new Change { Genesis = new Genesis { Fsid = WireGuid.Write(Guid.NewGuid()) } } } }).State);
        IRaftCluster cluster = DispatchProxy.Create<IRaftCluster, AlwaysCommittingCluster>();
        ((AlwaysCommittingCluster)(object)cluster).Feed = feed;
        Proposer proposer = new(
            cluster,
            static () => 1,
            feed,
            static () => new Limits(),
            static () => FeatureGates.Latest,
            Hang.Limit,
            new ClusterClock(feed, TimeProvider.System),
            NullLogger.Instance);

        // The changes are batched into one entry, because the proposer is not running yet.
        Change broken = new() { OsdBooted = new OsdBooted { Uuid = ByteString.CopyFrom(1, 2, 3) } };
        Change valid = new() { Command = TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid())) };
        Task<ChangeResult>[] results =
            [.. new[] { valid, broken, valid.Clone() }.Select(change => proposer.ProposeAsync(change, CancellationToken.None))];
        using CancellationTokenSource stop = new();
        Task running = proposer.RunAsync(stop.Token);

        Assert.Equal(CommandStatus.Refused, (await results[1]).Status);
        Assert.Equal(CommandStatus.Ok, (await results[0]).Status);
        Assert.Equal(await results[0], await results[2]);
        Assert.Single(feed.State.Map!.Osds);
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => running);
    }

    /// <summary>A single-node cluster that is the leader and applies every proposal immediately.</summary>
    public class AlwaysCommittingCluster : DispatchProxy
    {
        private readonly ConsensusOnlyState _log = new(); // Provides the term.

        internal StateFeed Feed { get; set; } = null!;

        protected override object? Invoke(MethodInfo? method, object?[]? arguments)
        {
            if (method!.Name == "ReplicateAsync")
            {
                BinaryLogEntry entry = (BinaryLogEntry)arguments![0]!;
                ProposalBatch batch = (ProposalBatch)entry.Context!;
                AppliedEntry applied = Feed.State.Apply(LogEntry.Parser.ParseFrom(entry.Content.Span));
                Assert.Equal(applied.State.Map, batch.GetDryRunResult(Feed.State)?.State.Map);
                Feed.Publish(applied.State);
                Assert.Null(batch.GetDryRunResult(Feed.State));
                batch.Complete(applied.Results);
            }

            return method.Name == "get_AuditTrail" ? _log
                : method.ReturnType.IsValueType ? Activator.CreateInstance(method.ReturnType) : Task.CompletedTask;
        }
    }
}
