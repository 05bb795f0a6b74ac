using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using Cairn.Security;
using DotNext.Net.Cluster.Consensus.Raft;
using DotNext.Net.Cluster.Consensus.Raft.StateMachine;
using Grpc.Core;
using Microsoft.Extensions.Logging.Abstractions;
using LogEntry = Cairn.Monitor.State.Wire.LogEntry;

namespace Cairn.Monitor.Tests;

/// <summary>Tests the monitors' use of Raft, in process.</summary>
public sealed class RaftNodeTests : IDisposable
{
    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-raft-");
    private readonly string _address = LoopbackAddress.Reserve();
    private readonly ClusterCa _ca;

    public RaftNodeTests() => _ca = ClusterCa.Create(Tls, Guid.NewGuid(), TimeProvider.System);

    private string Tls => Path.Combine(_directory.FullName, "tls");

    public void Dispose()
    {
        _ca.Dispose();
        _directory.Delete(recursive: true);
    }

    [Fact]
    public async Task An_entry_is_in_flight_from_its_creation_until_it_has_been_applied()
    {
        StateFeed feed = new();
        await using RaftNode node = await CreateAsync("a", CreatePeers("a"), isNew: false, applied =>
            feed.Publish(applied.State)
        );

        // The limits are read while the entry is being created.
        Task<MonitorState>? stateForHeartbeat = null;
        Proposer? proposer = null;
        Limits StartHeartbeat()
        {
            stateForHeartbeat ??= ReadStateAsync();
            return new Limits();
        }

        async Task<MonitorState> ReadStateAsync()
        {
            await proposer!.EntryInFlight;
            return feed.State;
        }

        proposer = new(
            node.Cluster,
            () => node.LeaderTerm,
            feed,
            StartHeartbeat,
            static () => FeatureLevel.Latest,
            Hang.Limit,
            new ClusterClock(feed, TimeProvider.System),
            NullLogger.Instance
        );
        await node.StartAsync(CancellationToken.None);
        using CancellationTokenSource stop = new();
        Task running = proposer.RunAsync(stop.Token);

        await proposer.ProposeAsync(CreateGenesis(), CancellationToken.None);
        Assert.Same(feed.State, await stateForHeartbeat!);

        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => running);
    }

    [Fact]
    public async Task An_entry_keeps_the_term_of_its_leader_during_a_step_down()
    {
        StateFeed feed = new();
        await using RaftNode node = await CreateAsync("a", CreatePeers("a"), isNew: false, applied =>
            feed.Publish(applied.State)
        );
        Proposer proposer = new(
            node.Cluster,
            () => node.LeaderTerm,
            feed,
            static () => new Limits(),
            static () => FeatureLevel.Latest,
            Hang.Limit,
            new ClusterClock(feed, TimeProvider.System),
            NullLogger.Instance
        );
        await node.StartAsync(CancellationToken.None);
        using CancellationTokenSource stop = new();
        Task running = proposer.RunAsync(stop.Token);
        await proposer.ProposeAsync(CreateGenesis(), CancellationToken.None);

        // This is the first thing that the library does when it learns of another leader.
        IPersistentState log = node.Cluster.AuditTrail;
        await log.UpdateTermAsync(log.Term + 1, resetLastVote: true);
        await proposer.ProposeAsync(CreateGenesis(), CancellationToken.None);

        using (WriteAheadLog.LogEntryReader entries = await ((WriteAheadLog)log).ReadAsync(1, 2))
        {
            Assert.Equal(entries[0].Term, entries[1].Term);
        }

        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => running);
    }

    [Fact]
    public async Task A_monitor_catches_up_even_if_its_reply_to_a_snapshot_is_lost()
    {
        const int SnapshotAt = 5;
        MonitorPeer[] members = CreatePeers("a", "b", "c");
        LogEntry genesis = new() { FeatureLevel = FeatureLevel.Latest, Changes = { CreateGenesis() } };
        MonitorState state = MonitorState.Empty.Apply(genesis).State;
        List<RaftNode> others = [];
        foreach (string name in new[] { "a", "b" })
        {
            await File.WriteAllBytesAsync(
                Path.Combine(_directory.CreateSubdirectory($"{name}/snapshots").FullName, $"{SnapshotAt}-0"),
                MonitorStateCodec.Encode(state)
            );
            others.Add(await CreateAsync(name, members, isNew: false, static _ => { }));
        }

        bool isFirst = true;
        RaftNode behind = await CreateAsync("c", members, isNew: true, _ =>
        {
            if (isFirst)
            {
                foreach (RaftNode other in others)
                {
                    Disconnect(other);
                }
            }

            isFirst = false;
        });
        RaftNode[] all = [.. others, behind];
        try
        {
            await Task.WhenAll(all.Select(node => node.StartAsync(CancellationToken.None)));
            using CancellationTokenSource limit = new(Hang.Limit);
            await behind.Cluster.AuditTrail.WaitForApplyAsync(SnapshotAt + 1, limit.Token);
            Assert.False(isFirst);
            Assert.Equal(state.Map, behind.StateMachine.State.Map);
        }
        finally
        {
            foreach (RaftNode node in all)
            {
                await node.DisposeAsync();
            }
        }
    }

    [Fact]
    public async Task Two_of_three_monitors_elect_a_leader_when_the_host_name_of_the_third_does_not_resolve()
    {
        MonitorPeer[] members =
        [
            .. CreatePeers("a", "b"),
            new("c", new HostPort("gone.invalid", 3300), new HostPort("gone.invalid", 3301)),
        ];
        await using RaftNode a = await CreateAsync("a", members, isNew: false, static _ => { });
        await using RaftNode b = await CreateAsync("b", members, isNew: false, static _ => { });
        await Task.WhenAll(a.StartAsync(CancellationToken.None), b.StartAsync(CancellationToken.None));
        await a.Cluster.WaitForLeaderAsync(Hang.Limit);
        Assert.Equal(3, a.Cluster.Members.Count);
        Assert.Equal(["c"], a.Unresolved);
    }

    /// <summary>This also pins the private fields of DotNext that <see cref="ElectionPacer"/> sets.</summary>
    /// <param name="syncMs">The time that each running monitor's disk takes. The election timeout is 50 ms.</param>
    [Theory]
    [InlineData(3, new[] { 200, 200 })]
    [InlineData(5, new[] { 1, 200, 200 })]
    public async Task Monitors_with_slow_disks_elect_a_leader_and_keep_it(int count, int[] syncMs)
    {
        const int ElectionTimeoutMs = 50;
        MonitorPeer[] peers = CreatePeers([.. "abcde"[..count].Select(static name => $"{name}")]);
        List<RaftNode> nodes = [];
        try
        {
            foreach ((MonitorPeer peer, int delayMs) in peers.Zip(syncMs))
            {
                // Every running monitor is needed for a quorum, so no election can succeed while the leader runs. Only
                // a request that timed out could end its term, and so none does before the test counts as hung.
                RaftNode node = await CreateAsync(
                    peer.Name,
                    peers,
                    isNew: false,
                    static _ => { },
                    static settings =>
                        settings with
                        {
                            ElectionTimeoutMs = ElectionTimeoutMs,
                            RequestTimeout = Hang.Limit,
                            SlowRequestTimeout = Hang.Limit,
                        }
                );

                // This delay is the injected fault, and nothing waits for it to pass. It takes real time because
                // DotNext's election timer does.
                ((DurableRaftLog)node.Cluster.AuditTrail).BeforeSync = token => Task.Delay(delayMs, token);
                nodes.Add(node);
            }

            await Task.WhenAll(nodes.Select(static node => node.StartAsync(CancellationToken.None)));
            using CancellationTokenSource limit = new(Hang.Limit);
            await Task.WhenAll(
                nodes.Select(node => node.Cluster.AuditTrail.WaitForApplyAsync(1, limit.Token).AsTask())
            );

            RaftNode leader = nodes.Single(static node => node.IsLeader);
            long term = leader.Term;
            for (int i = 0; i < 3; i++)
            {
                await leader.Cluster.ReplicateAsync(new EmptyLogEntry { Term = term }, limit.Token);
            }

            // The next failover must be as fast as usual.
            Assert.All(nodes, node => Assert.Equal(term, node.Term));
            Assert.All(nodes, static node =>
                Assert.True(node.Cluster.ElectionTimeout.TotalMilliseconds < 2 * ElectionTimeoutMs)
            );
        }
        finally
        {
            await Task.WhenAll(nodes.Select(static node => node.DisposeAsync().AsTask()));
        }
    }

    [Theory]
    [InlineData(0, 50, 1)]
    [InlineData(2, 50, 4)]
    [InlineData(0, 3000, 40)]
    [InlineData(2000, 3000, 64)]
    public void The_election_timeout_is_stretched_only_by_a_slow_disk_or_failed_elections(
        int failedElections,
        int syncMs,
        int stretch
    ) => Assert.Equal(stretch, ElectionPacer.GetStretch(failedElections, TimeSpan.FromMilliseconds(syncMs), 300));

    /// <summary>
    /// The forwarded call never ends by itself, so only the change of leader can release the request.
    /// </summary>
    [Fact]
    public async Task A_request_forwarded_to_a_hung_leader_is_retried_when_the_leader_changes()
    {
        MonitorPeer[] peers = CreatePeers("a", "b", "c");
        Dictionary<string, RaftNode> nodes = [];
        try
        {
            foreach (MonitorPeer peer in peers)
            {
                nodes[peer.Name] = await CreateAsync(peer.Name, peers, isNew: false, static _ => { });
            }

            await Task.WhenAll(nodes.Values.Select(static node => node.StartAsync(CancellationToken.None)));
            TaskCompletionSource forwarded = new(TaskCreationOptions.RunContinuationsAsynchronously);
            string follower;
            Task<string> request;
            do
            {
                follower = nodes.Last(static node => !node.Value.IsLeader).Key;
                request = RequestAsync(follower, nodes[follower], forwarded);
                await await Task.WhenAny(request, forwarded.Task);
            } while (!forwarded.Task.IsCompleted); // That monitor won the election, and answered itself.

            if (
                nodes[follower].Leader is { } leader
                && leader.Name != follower
                && nodes.Remove(leader.Name, out RaftNode? hung)
            )
            {
                await hung.DisposeAsync();
            }

            Assert.Equal("answered", await request.WaitAsync(Hang.Limit));
        }
        finally
        {
            await Task.WhenAll(nodes.Values.Select(static node => node.DisposeAsync().AsTask()));
        }
    }

    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    [InlineData(5)]
    public void Election_timeouts_do_not_overlap_and_stay_below_twice_the_configured_value(int count)
    {
        MonitorPeer[] peers = CreatePeers([.. "abcde"[..count].Select(static name => $"{name}")]);
        int previous = 300;
        foreach (MonitorPeer peer in peers)
        {
            (int lower, int upper) = new RaftSettings(
                peer,
                "",
                peers,
                ElectionTimeoutMs: 300,
                IsNew: false
            ).GetElectionTimeoutRange(peers);
            Assert.InRange(lower, previous + 1, upper);
            previous = upper;
        }

        Assert.True(previous < 600);
    }

    /// <summary>
    /// Sends a request through a monitor's gateway. The first attempt to forward it hangs until it is cancelled.
    /// </summary>
    private async Task<string> RequestAsync(string name, RaftNode node, TaskCompletionSource forwarded)
    {
        string conf = Path.Combine(_directory.FullName, "cairn.conf");
        await File.WriteAllTextAsync(
            conf,
            $"[global]\nfsid = {Guid.NewGuid()}\nmon_client_timeout = 4m\n"
                + $"[mon.{name}]\nmon_addr = {_address}:1\nmon_raft_addr = {_address}:2\n"
        );
        MonitorSettings settings = MonitorSettings.From(KnownOptions.LoadConfig(conf, $"mon.{name}"));
        using EntityIdentity identity = EntityIdentity.Load(Tls, EntityName.Monitor(name));
        using LeaderGateway gateway = new(
            node,
            identity,
            settings,
            new MonitorMembership(settings, new StateFeed()),
            TimeProvider.System
        );
        return await gateway.RouteToLeaderAsync(
            new FakeCallContext(),
            static _ => Task.FromResult("answered"),
            (_, options) =>
                new AsyncUnaryCall<string>(ForwardAsync(options.CancellationToken), null!, null!, null!, null!)
        );

        async Task<string> ForwardAsync(CancellationToken cancellationToken)
        {
            if (!forwarded.TrySetResult())
            {
                return "answered";
            }

            await Task.Delay(Timeout.Infinite, cancellationToken)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            throw new RpcException(new Status(StatusCode.Cancelled, ""));
        }
    }

    private static Change CreateGenesis() => new() { Genesis = new Genesis { Fsid = WireGuid.Write(Guid.NewGuid()) } };

    private static void Disconnect(RaftNode node) =>
        Task.WaitAll([
            .. node.Cluster.Members.Where(m => m.IsRemote).Select(m => m.CancelPendingRequestsAsync().AsTask()),
        ]);

    private MonitorPeer[] CreatePeers(params string[] names) =>
        [
            .. from name in names
            let address = new HostPort(_address, TestQuorum.PortOf(name))
            select new MonitorPeer(name, address, address),
        ];

    private async Task<RaftNode> CreateAsync(
        string name,
        MonitorPeer[] members,
        bool isNew,
        Action<AppliedEntry> applied,
        Func<RaftSettings, RaftSettings>? adjust = null
    )
    {
        EntityName entity = EntityName.Monitor(name);
        _ca.Issue(Tls, entity, TimeProvider.System);
        DirectoryInfo nodeDirectory = _directory.CreateSubdirectory(name);
        MonitorPeer self = members.Single(p => p.Name == name);
        RaftSettings settings = new(self, nodeDirectory.FullName, members, ElectionTimeoutMs: 1000, isNew);
        return await RaftNode.CreateAsync(
            adjust?.Invoke(settings) ?? settings,
            EntityIdentity.Load(Tls, entity),
            new MonitorStateMachine(nodeDirectory.CreateSubdirectory("snapshots"), applied, static _ => { }),
            NullLoggerFactory.Instance,
            CancellationToken.None
        );
    }
}
