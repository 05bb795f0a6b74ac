using System.Reflection;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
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
    private readonly List<LogEntry> _entries = [];

    [Fact]
    public async Task A_change_that_cannot_be_applied_is_refused_without_affecting_others()
    {
        (Proposer proposer, StateFeed feed) = CreateProposer();

        // The changes are batched into one entry, because the proposer is not running yet.
        Change broken = new() { OsdBooted = new OsdBooted { Uuid = ByteString.CopyFrom(1, 2, 3) } };
        Change valid = new() { Command = TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid())) };
        valid.Command.Session = State.Sessions.CommandSessionTable.CreateImplicitSession(valid.Command.Id);
        Task<ChangeResult>[] results =
        [
            .. new[] { valid, broken, valid.Clone() }.Select(change =>
                proposer.ProposeAsync(change, CancellationToken.None)
            ),
        ];
        using CancellationTokenSource stop = new();
        Task running = proposer.RunAsync(stop.Token);

        Assert.Equal(CommandStatus.Refused, (await results[1]).Status);
        Assert.Equal(CommandStatus.Ok, (await results[0]).Status);
        Assert.Equal(await results[0], await results[2]);
        Assert.Single(feed.State.Map!.Osds);
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => running);
    }

    [Fact]
    public async Task Small_commands_for_many_volumes_do_not_queue_up_before_the_command_of_another_sender()
    {
        Proposer proposer = CreateProposer().Proposer;
        VolumeCommand group = new() { SnapshotCreate = new(), Volumes = { Enumerable.Repeat(new VolumeTarget(), 50) } };
        Task<ChangeResult> Propose(string entity, Command command) =>
            proposer.ProposeAsync(
                new Change
                {
                    Command = TestQuorum.WithId(command),
                    Sender = new Sender { Entity = entity },
                },
                CancellationToken.None
            );
        Task<ChangeResult>[] flood =
        [
            .. Enumerable.Range(0, 3).Select(_ => Propose("client.reader", new Command { Volume = group })),
        ];
        Task<ChangeResult> other = Propose("client.admin", TestQuorum.CreateOsd(Guid.NewGuid()));
        using CancellationTokenSource stop = new();
        Task running = proposer.RunAsync(stop.Token);

        await Task.WhenAll([.. flood, other]);
        Assert.Equal(["client.reader", "client.admin"], _entries[0].Changes.Select(static c => c.Sender.Entity));
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => running);
    }

    [Fact]
    public async Task Large_commands_of_many_senders_are_split_into_entries_of_bounded_size()
    {
        Proposer proposer = CreateProposer().Proposer;
        Command large = new() { PoolSet = new PoolSet { Value = new string('x', 600 << 10) } };
        Task<ChangeResult> Propose(int sender) =>
            proposer.ProposeAsync(
                new Change
                {
                    Command = TestQuorum.WithId(large.Clone()),
                    Sender = new Sender { Entity = $"client.{sender}" },
                },
                default
            );
        Task<ChangeResult>[] results = [.. Enumerable.Range(0, 5).Select(Propose)];
        using CancellationTokenSource stop = new();
        Task running = proposer.RunAsync(stop.Token);

        await Task.WhenAll(results);
        Assert.Equal([2, 2, 1], _entries.Select(static e => e.Changes.Count));
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => running);
    }

    [Fact]
    public async Task A_refused_command_is_not_logged_and_a_late_copy_is_not_executed()
    {
        (Proposer proposer, StateFeed feed) = CreateProposer();
        Change remove = CreateChange(
            new Command
            {
                ConfigRemove = new() { Section = "osd", Name = "log_level" },
            }
        );
        remove.Command.MergeFrom(CreateUnknownField(bytes: 100_000));
        remove.Command.Session.MergeFrom(CreateUnknownField(bytes: 100_000));
        using CancellationTokenSource stop = new();
        Task running = proposer.RunAsync(stop.Token);

        ChangeResult first = await proposer.ProposeAsync(remove, CancellationToken.None);
        await proposer.ProposeAsync(CreateLogLevelSetting(), CancellationToken.None);
        ChangeResult late = await proposer.ProposeAsync(remove.Clone(), CancellationToken.None);

        Assert.Equal((CommandStatus.NotFound, CommandStatus.NotFound), (first.Status, late.Status));
        Assert.Single(feed.State.Config);
        Assert.All(_entries, static entry => Assert.InRange(entry.CalculateSize(), 0, 1000));
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => running);
    }

    [Fact]
    public async Task A_new_leader_refuses_nothing_before_it_has_applied_the_entries_of_the_previous_one()
    {
        LogEntry acknowledged = new() { FeatureLevel = FeatureLevel.Latest, Changes = { CreateLogLevelSetting() } };
        Proposer proposer = CreateProposer(catchUp: feed =>
            feed.Publish(feed.State.Apply(acknowledged).State)
        ).Proposer;
        Change remove = CreateChange(
            new Command
            {
                ConfigRemove = new() { Section = "osd", Name = "log_level" },
            }
        );
        using CancellationTokenSource stop = new();
        Task running = proposer.RunAsync(stop.Token);

        ChangeResult result = await proposer.ProposeAsync(remove, CancellationToken.None);

        Assert.Equal(CommandStatus.Ok, result.Status);
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => running);
    }

    private static Change CreateLogLevelSetting() =>
        CreateChange(
            new Command
            {
                ConfigSet = new()
                {
                    Section = "osd",
                    Name = "log_level",
                    Value = "debug",
                },
            }
        );

    private static Change CreateChange(Command command)
    {
        Change change = new() { Command = TestQuorum.WithId(command) };
        change.Command.Session = State.Sessions.CommandSessionTable.CreateImplicitSession(change.Command.Id);
        return change;
    }

    internal static byte[] CreateUnknownField(int bytes)
    {
        using MemoryStream field = new();
        using CodedOutputStream output = new(field);
        output.WriteTag(fieldNumber: 99_999, WireFormat.WireType.LengthDelimited);
        output.WriteBytes(ByteString.CopyFrom(new byte[bytes]));
        output.Flush();
        return field.ToArray();
    }

    /// <param name="catchUp">Applies the entries that the leader has not applied when its term begins.</param>
    private (Proposer Proposer, StateFeed Feed) CreateProposer(Action<StateFeed>? catchUp = null)
    {
        StateFeed feed = new();
        feed.Publish(
            MonitorState
                .Empty.Apply(
                    new LogEntry
                    {
                        FeatureLevel = FeatureLevel.Latest,
                        Changes = { new Change { Genesis = new Genesis { Fsid = WireGuid.Write(Guid.NewGuid()) } } },
                    }
                )
                .State
        );
        IRaftCluster cluster = DispatchProxy.Create<IRaftCluster, AlwaysCommittingCluster>();
        ((AlwaysCommittingCluster)(object)cluster).Feed = feed;
        ((AlwaysCommittingCluster)(object)cluster).Entries = _entries;
        Proposer proposer = new(
            cluster,
            static () => 1,
            feed,
            static () => new Limits(),
            static () => FeatureLevel.Latest,
            Hang.Limit,
            new ClusterClock(feed, TimeProvider.System),
            NullLogger.Instance
        )
        {
            WaitForStableMembershipAsync = _ =>
            {
                catchUp?.Invoke(feed);
                return Task.CompletedTask;
            },
        };
        return (proposer, feed);
    }

    /// <summary>A single-node cluster that is the leader and applies every proposal immediately.</summary>
    public class AlwaysCommittingCluster : DispatchProxy
    {
        private readonly ConsensusOnlyState _log = new(); // Provides the term.

        internal StateFeed Feed { get; set; } = null!;

        internal List<LogEntry> Entries { get; set; } = [];

        protected override object? Invoke(MethodInfo? method, object?[]? arguments)
        {
            if (method!.Name == "ReplicateAsync")
            {
                BinaryLogEntry entry = (BinaryLogEntry)arguments![0]!;
                ProposalBatch batch = (ProposalBatch)entry.Context!;
                Entries.Add(LogEntry.Parser.ParseFrom(entry.Content.Span));
                AppliedEntry applied = Feed.State.Apply(Entries[^1]);
                Assert.Equal(applied.State.Map, batch.GetDryRunResult(Feed.State)?.State.Map);
                Feed.Publish(applied.State);
                Assert.Null(batch.GetDryRunResult(Feed.State));
                batch.Complete(applied.Results);
            }

            if (method.Name == "get_AuditTrail")
            {
                return _log;
            }

            return method.ReturnType.IsValueType ? Activator.CreateInstance(method.ReturnType) : Task.CompletedTask;
        }
    }
}
