using Cairn.Cli.Dev;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Maps.Commands;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using Cairn.Security;
using DotNext.Net.Cluster.Consensus.Raft;
using DotNext.Net.Cluster.Consensus.Raft.StateMachine;
using Microsoft.Extensions.Logging.Abstractions;
using LogEntry = Cairn.Monitor.State.Wire.LogEntry;

namespace Cairn.Monitor.Tests;

/// <summary>What monitors do with Raft, in this process.</summary>
public sealed class RaftNodeTests : IDisposable
{
    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("cairn-raft-");
    private readonly ClusterCa _ca;

    public RaftNodeTests() => _ca = ClusterCa.Create(Tls, Guid.NewGuid(), TimeProvider.System);

    private string Tls => Path.Combine(_folder.FullName, "tls");

    public void Dispose()
    {
        _ca.Dispose();
        _folder.Delete(recursive: true);
    }

    [Fact]
    public async Task An_entry_has_the_term_of_its_leader_also_while_the_lead_is_given_up()
    {
        StateFeed feed = new();
        await using RaftNode node = await CreateAsync("a", Peers("a"), isNew: false, applied => feed.Publish(applied.State));
        Proposer proposer = new(
            node.Cluster,
            () => node.LeadTerm,
            feed,
            static () => new Limits(),
            static () => Rules.Newest,
            TestQuorum.Patience,
            new ClusterClock(feed, TimeProvider.System),
            NullLogger.Instance);
        await node.StartAsync(CancellationToken.None);
        using CancellationTokenSource stop = new();
        Task running = proposer.RunAsync(stop.Token);
        await proposer.ProposeAsync(Genesis(), CancellationToken.None);

        // The first thing that the library does when it hears of another leader.
        IPersistentState log = node.Cluster.AuditTrail;
        await log.UpdateTermAsync(log.Term + 1, resetLastVote: true);
        await proposer.ProposeAsync(Genesis(), CancellationToken.None);

        using (WriteAheadLog.LogEntryReader entries = await ((WriteAheadLog)log).ReadAsync(1, 2))
        {
            Assert.Equal(entries[0].Term, entries[1].Term);
        }

        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => running);
    }

    [Fact]
    public async Task A_monitor_whose_answer_to_a_snapshot_is_lost_catches_up()
    {
        const int SnapshotAt = 5;
        MonitorPeer[] peers = Peers("a", "b", "c");
        MonitorState state = MonitorState.Empty.Apply(new LogEntry { Changes = { Genesis() } }).State;
        List<RaftNode> others = [];
        foreach (string name in new[] { "a", "b" })
        {
            await File.WriteAllBytesAsync(
                Path.Combine(_folder.CreateSubdirectory($"{name}/snapshots").FullName, $"{SnapshotAt}-0"), SnapshotCodec.Encode(state));
            others.Add(await CreateAsync(name, peers, isNew: false, static _ => { }));
        }

        bool isFirst = true;
        RaftNode behind = await CreateAsync("c", peers, isNew: true, _ =>
        {
            if (isFirst)
            {
                others.ForEach(HangUp);
            }

            isFirst = false;
        });
        RaftNode[] all = [.. others, behind];
        try
        {
            await Task.WhenAll(all.Select(node => node.StartAsync(CancellationToken.None)));
            using CancellationTokenSource limit = new(TestQuorum.Patience);
            await behind.Cluster.AuditTrail.WaitForApplyAsync(SnapshotAt + 1, limit.Token);
            Assert.False(isFirst);
            Assert.Equal(state.Map, behind.Machine.State.Map);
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
    public async Task Two_of_three_monitors_have_a_leader_though_nobody_knows_the_third_ones_host_any_more()
    {
        MonitorPeer[] peers = [.. Peers("a", "b"), new("c", new HostPort("gone.invalid", 3300), new HostPort("gone.invalid", 3301))];
        await using RaftNode a = await CreateAsync("a", peers, isNew: false, static _ => { });
        await using RaftNode b = await CreateAsync("b", peers, isNew: false, static _ => { });
        await Task.WhenAll(a.StartAsync(CancellationToken.None), b.StartAsync(CancellationToken.None));
        await a.Cluster.WaitForLeaderAsync(TestQuorum.Patience);
        Assert.Equal(3, a.Cluster.Members.Count);
        Assert.Equal(["c"], a.Unresolved);
    }

    private static Change Genesis() => new() { Genesis = new Genesis { Fsid = WireGuid.Write(Guid.NewGuid()) } };

    private static void HangUp(RaftNode node) =>
        Task.WaitAll([.. node.Cluster.Members.Where(m => m.IsRemote).Select(m => m.CancelPendingRequestsAsync().AsTask())]);

    private static MonitorPeer[] Peers(params string[] names) =>
        [
            .. names.Zip(FreePorts.Find(names.Length), static (name, port) => new MonitorPeer(
                name, new HostPort("127.0.0.1", port), new HostPort("127.0.0.1", port))),
        ];

    private async Task<RaftNode> CreateAsync(string name, MonitorPeer[] peers, bool isNew, Action<AppliedEntry> applied)
    {
        EntityName entity = EntityName.Monitor(name);
        _ca.Issue(Tls, entity, TimeProvider.System);
        DirectoryInfo folder = _folder.CreateSubdirectory(name);
        return await RaftNode.CreateAsync(
            new RaftSettings(peers.Single(p => p.Name == name), folder.FullName, peers, ElectionTimeoutMs: 300, isNew),
            EntityIdentity.Load(Tls, entity),
            new MonitorStateMachine(folder.CreateSubdirectory("snapshots"), applied, static _ => { }),
            NullLoggerFactory.Instance,
            CancellationToken.None);
    }
}
