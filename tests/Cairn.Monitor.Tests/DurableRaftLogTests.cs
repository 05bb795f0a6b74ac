using System.Net;
using Cairn.Maps;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Wire;
using DotNext.IO;
using DotNext.IO.Log;
using DotNext.Net.Cluster;
using DotNext.Net.Cluster.Consensus.Raft;
using DotNext.Net.Cluster.Consensus.Raft.StateMachine;
using Google.Protobuf;
using StateEntry = Cairn.Monitor.State.Wire.LogEntry;

namespace Cairn.Monitor.Tests;

public sealed class DurableRaftLogTests : IDisposable
{
    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-wal-");

    public void Dispose() => _directory.Delete(recursive: true);

    /// <summary>
    /// Raft relies on what the log reports, so it must never report an entry that a kill or a power failure at that
    /// moment would lose.
    /// </summary>
    [Fact]
    public async Task Every_entry_that_the_log_reports_is_on_disk()
    {
        await using DurableRaftLog log = await OpenAsync(_directory.CreateSubdirectory("log"));
        IPersistentState raftLog = log;
        for (int i = 1; i <= 50; i++)
        {
            ValueTask<long> append = raftLog.AppendAsync(new byte[100]);
            await AssertOnDiskAsync(raftLog.LastEntryIndex);

            Assert.Equal(i, await append);
            await AssertOnDiskAsync(i);
            Assert.Equal(i, raftLog.LastEntryIndex);
        }
    }

    /// <summary>The library stores a proposal's context by index, even if another leader's entry replaces it.</summary>
    [Fact]
    public async Task An_entry_that_replaces_a_local_proposal_is_applied_instead_of_it()
    {
        MonitorStateMachine machine = new(_directory.CreateSubdirectory("state"), static _ => { }, static _ => { });
        await using DurableRaftLog log = new(
            new WriteAheadLog.Options { Location = Path.Combine(_directory.FullName, "wal"), ChunkSize = 1 << 16 },
            machine
        );
        StateEntry local = CreateGenesisEntry();
        StateEntry remote = CreateGenesisEntry();
        ProposalBatch batch = new(
            [new Proposal(local.Changes[0], account: null)],
            machine.State,
            machine.State.Apply(local),
            term: 1
        );

        IPersistentState raftLog = log;
        await raftLog.AppendAsync(
            new BinaryLogEntry
            {
                Term = 1,
                Content = local.ToByteArray(),
                Context = batch,
            }
        );
        await raftLog.AppendAsync(new BinaryLogEntry { Term = 2, Content = remote.ToByteArray() }, startIndex: 1);
        await raftLog.CommitAsync(1);
        await raftLog.WaitForApplyAsync(1);

        Assert.Equal(WireGuid.Read(remote.Changes[0].Genesis.Fsid), machine.State.Map!.Fsid);
    }

    /// <summary>By then there may be a quorum that is disjoint from that membership.</summary>
    [Fact]
    public async Task A_monitor_with_an_outdated_membership_gets_no_votes()
    {
        await using DurableRaftLog log = await OpenAsync(_directory.CreateSubdirectory("log"));
        IPersistentState raftLog = log;
        ClusterMemberId self = ClusterMemberId.FromEndPoint(new IPEndPoint(IPAddress.Loopback, 1));
        Assert.Equal(0, raftLog.Version);

        log.CanBecomeLeader = static () => false;
        Assert.Equal(int.MaxValue, raftLog.Version);
        await raftLog.IncrementTermAsync(self);
        log.CanBecomeLeader = static () => true;

        // The election that started with the old membership is still in progress.
        Assert.Equal(int.MaxValue, raftLog.Version);
        await raftLog.IncrementTermAsync(self);
        Assert.Equal(0, raftLog.Version);
    }

    /// <summary>
    /// Otherwise a monitor with the lost history would append the entries of restored monitors to its own.
    /// </summary>
    [Fact]
    public async Task Copies_of_a_log_do_not_continue_with_the_same_term()
    {
        HashSet<long> terms = [];
        for (int copy = 0; copy < 3; copy++)
        {
            await using DurableRaftLog log = await OpenAsync(_directory.CreateSubdirectory($"copy{copy}"));
            terms.Add(
                await ((IPersistentState)log).IncrementTermAsync(ClusterMemberId.FromEndPoint(new IPEndPoint(0, 1)))
            );
        }

        Assert.InRange(terms.Count, 2, 3);
    }

    /// <summary>A leader starts a membership change only after applying all earlier entries.</summary>
    [Fact]
    public async Task Entries_before_a_membership_change_are_committed_even_after_a_restart()
    {
        DirectoryInfo directory = _directory.CreateSubdirectory("log");
        DirectoryInfo stopped;
        await using (DurableRaftLog log = await OpenAsync(directory))
        {
            IPersistentState raftLog = log;
            await raftLog.AppendAsync(
                new LogEntryProducer<BinaryLogEntry>([CreateEntry(term: 1), CreateEntry(term: 1)]),
                startIndex: 1
            );
            stopped = CopyDirectory(directory);
            BinaryLogEntry change = CreateEntry(term: 1) with { CommandId = DurableRaftLog.MembershipChangeCommandId };
            await raftLog.AppendAsync(
                new LogEntryProducer<BinaryLogEntry>([change, CreateEntry(term: 1)]),
                startIndex: 3
            );
            Assert.Equal(2, log.LastCommittedEntryIndex);
        }

        await using DurableRaftLog found = await OpenAsync(stopped);
        await found.CommitUpToLastMembershipChangeAsync(CancellationToken.None);
        Assert.Equal(0, found.LastCommittedEntryIndex);
        await found.AppendAsync(
            CreateEntry(term: 1) with
            {
                CommandId = DurableRaftLog.MembershipChangeCommandId,
            },
            startIndex: 3
        );
        await found.CommitUpToLastMembershipChangeAsync(CancellationToken.None);
        Assert.Equal(2, found.LastCommittedEntryIndex);
    }

    /// <summary>
    /// The log is overwritten in place, and its checkpoint temporarily still describes the old entries.
    /// </summary>
    [Fact]
    public async Task An_interrupted_overwrite_truncates_the_log_before_the_overwritten_entries()
    {
        DirectoryInfo directory = _directory.CreateSubdirectory("log");
        DirectoryInfo stopped;
        await using (DurableRaftLog log = await OpenAsync(directory))
        {
            IPersistentState raftLog = log;
            for (int i = 0; i < 3; i++)
            {
                await raftLog.AppendAsync(CreateEntry(term: 1));
            }

            byte[] checkpoint = File.ReadAllBytes(Path.Combine(directory.FullName, "wal", "checkpoint"));
            await raftLog.AppendAsync(new LogEntryProducer<BinaryLogEntry>([CreateEntry(term: 2)]), startIndex: 2);
            stopped = CopyDirectory(directory);
            File.WriteAllBytes(Path.Combine(stopped.FullName, "wal", "checkpoint"), checkpoint);
            new WalOverwriteMarker(Path.Combine(stopped.FullName, "wal")).Set(2);
        }

        for (int start = 1; start <= 3; start++)
        {
            await using DurableRaftLog found = await OpenAsync(stopped);
            Assert.Equal(start, found.LastEntryIndex);
            await ((IPersistentState)found).AppendAsync(
                new LogEntryProducer<BinaryLogEntry>([CreateEntry(term: 2)]),
                startIndex: start + 1
            );
        }
    }

    /// <summary>
    /// A leader resends entries whose delivery is unconfirmed. They may already be acknowledged, so a crash during the
    /// append must not lose them.
    /// </summary>
    [Fact]
    public async Task Existing_entries_are_not_overwritten()
    {
        DirectoryInfo directory = _directory.CreateSubdirectory("log");
        await using DurableRaftLog log = await OpenAsync(directory);
        IPersistentState raftLog = log;
        BinaryLogEntry[] entries = [CreateEntry(term: 1), CreateEntry(term: 1), CreateEntry(term: 2)];
        await raftLog.AppendAsync(new LogEntryProducer<BinaryLogEntry>(entries), startIndex: 1);
        await raftLog.AppendAsync(new LogEntryProducer<BinaryLogEntry>(entries[..2]), startIndex: 1);
        Assert.Equal(3, log.LastEntryIndex);
        await raftLog.AppendAsync(
            new LogEntryProducer<BinaryLogEntry>([.. entries, CreateEntry(term: 2)]),
            startIndex: 1
        );
        Assert.Equal(4, log.LastEntryIndex);
        Assert.False(File.Exists(Path.Combine(directory.FullName, "wal", "overwriting")));

        await raftLog.AppendAsync(new LogEntryProducer<BinaryLogEntry>([CreateEntry(term: 3)]), startIndex: 2);
        Assert.Equal(2, log.LastEntryIndex);
    }

    [Fact]
    public async Task A_truncated_entry_is_not_stored()
    {
        await using DurableRaftLog log = await OpenAsync(_directory.CreateSubdirectory("log"));
        IPersistentState raftLog = log;
        await Assert.ThrowsAsync<IOException>(async () =>
            await raftLog.AppendAsync(new LogEntryProducer<TruncatedEntry>([new TruncatedEntry()]), startIndex: 1)
        );
        Assert.Equal(0, log.LastEntryIndex);
    }

    [Fact]
    public async Task A_truncated_snapshot_is_not_stored()
    {
        DirectoryInfo directory = _directory.CreateSubdirectory("log");
        await using (DurableRaftLog log = await OpenAsync(directory))
        {
            IPersistentState raftLog = log;
            await Assert.ThrowsAsync<IOException>(async () =>
                await raftLog.AppendAsync(
                    new FakeSnapshot(
                        MonitorStateCodec.Encode(MonitorState.Empty.Apply(CreateGenesisEntry()).State),
                        isTruncated: true
                    ),
                    startIndex: 7
                )
            );
        }

        await using DurableRaftLog found = await OpenAsync(directory);
        Assert.Equal(0, found.LastEntryIndex);
    }

    /// <summary>
    /// A follower replies that it has the leader's entries. For a snapshot, that must not count toward committing the
    /// entries after it.
    /// </summary>
    [Fact]
    public async Task Only_replicated_entries_and_not_snapshots_count_toward_the_commit_quorum()
    {
        await using DurableRaftLog log = await OpenAsync(_directory.CreateSubdirectory("log"));
        IPersistentState raftLog = log;
        byte[] state = MonitorStateCodec.Encode(MonitorState.Empty.Apply(CreateGenesisEntry()).State);
        await raftLog.AppendAsync(new FakeSnapshot(state, isTruncated: false), startIndex: 7);
        await raftLog.AppendAsync(new BinaryLogEntry { Term = 1, Content = CreateGenesisEntry().ToByteArray() });

        FakeFollower fakeFollower = new();
        Assert.Equal(HeartbeatResult.Replicated, (await raftLog.ReadAsync(fakeFollower, 1, 8)).Value.Result);
        Assert.Equal(7, fakeFollower.SnapshotIndex);
        Assert.Equal(
            HeartbeatResult.ReplicatedWithLeaderTerm,
            (await raftLog.ReadAsync(fakeFollower, 8, 8)).Value.Result
        );
        Assert.Null(fakeFollower.SnapshotIndex);
    }

    [Fact]
    public async Task A_new_monitor_votes_only_for_allowed_candidates()
    {
        ClusterMemberId first = ClusterMemberId.FromEndPoint(new IPEndPoint(IPAddress.Loopback, 1));
        ClusterMemberId second = ClusterMemberId.FromEndPoint(new IPEndPoint(IPAddress.Loopback, 2));
        await using DurableRaftLog log = await OpenAsync(_directory.CreateSubdirectory("log"));
        IPersistentState raftLog = log;
        log.Candidates = new HashSet<ClusterMemberId> { second };
        Assert.False(raftLog.IsVotedFor(first));
        Assert.True(raftLog.IsVotedFor(second));

        log.Candidates = null;
        Assert.True(raftLog.IsVotedFor(first));
        await raftLog.UpdateVotedForAsync(first);
        Assert.True(raftLog.IsVotedFor(first));
        Assert.False(raftLog.IsVotedFor(second));
    }

    [Fact]
    public async Task The_last_term_of_the_log_is_correct_immediately_after_a_snapshot()
    {
        await using DurableRaftLog log = await OpenAsync(_directory.CreateSubdirectory("log"));
        IPersistentState raftLog = log;
        Assert.Equal((0, 0), await log.ReadLastTermAndIndexAsync(CancellationToken.None));
        byte[] state = MonitorStateCodec.Encode(MonitorState.Empty.Apply(CreateGenesisEntry()).State);
        await raftLog.AppendAsync(new FakeSnapshot(state, isTruncated: false), startIndex: 7);
        Assert.Equal((1, 7), await log.ReadLastTermAndIndexAsync(CancellationToken.None));
        await raftLog.AppendAsync(CreateEntry(term: 3));
        Assert.Equal((3, 8), await log.ReadLastTermAndIndexAsync(CancellationToken.None));
    }

    /// <summary>
    /// Another version of the library may use a different interface, and the log would no longer recognize a read for a
    /// follower.
    /// </summary>
    [Fact]
    public void The_library_replicates_through_the_interface_that_the_log_expects() =>
        Assert.Contains(typeof(RaftCluster).Assembly.GetTypes(), static t =>
            t.GetInterfaces().Contains(typeof(ILogEntryConsumer<IRaftLogEntry, Result<ReplicationStatus>>))
        );

    private static StateEntry CreateGenesisEntry() =>
        new()
        {
            FeatureLevel = FeatureLevel.Latest,
            Changes = { new Change { Genesis = new Genesis { Fsid = WireGuid.Write(Guid.NewGuid()) } } },
        };

    private async Task AssertOnDiskAsync(long reported)
    {
        DirectoryInfo clone = CopyDirectory(_directory.GetDirectories("log")[0]);
        await using DurableRaftLog found = await OpenAsync(clone);
        Assert.True(
            found.LastEntryIndex >= reported,
            $"the log reported {reported} entries, but only {found.LastEntryIndex} were on disk"
        );
    }

    private static async Task<DurableRaftLog> OpenAsync(DirectoryInfo directory)
    {
        MonitorStateMachine machine = new(directory.CreateSubdirectory("state"), static _ => { }, static _ => { });
        await machine.RestoreAsync(CancellationToken.None);
        DurableRaftLog log = new(
            new WriteAheadLog.Options
            {
                Location = Path.Combine(directory.FullName, "wal"),
                ChunkSize = 1 << 16,
                HashAlgorithm = WriteAheadLog.IntegrityHashAlgorithm.Crc32,
            },
            machine
        );
        await log.InitializeAsync();
        return log;
    }

    /// <summary>
    /// Copies what was on disk at the time of the call, possibly with later data that the checkpoint does not cover.
    /// </summary>
    private DirectoryInfo CopyDirectory(DirectoryInfo directory)
    {
        byte[] checkpoint = File.ReadAllBytes(Path.Combine(directory.FullName, "wal", "checkpoint"));
        string target = Path.Combine(_directory.FullName, Path.GetRandomFileName());
        foreach (FileInfo file in directory.EnumerateFiles("*", SearchOption.AllDirectories))
        {
            string to = Path.Combine(target, Path.GetRelativePath(directory.FullName, file.FullName));
            Directory.CreateDirectory(Path.GetDirectoryName(to)!);
            file.CopyTo(to);
        }

        File.WriteAllBytes(Path.Combine(target, "wal", "checkpoint"), checkpoint);
        return new DirectoryInfo(target);
    }

    private static BinaryLogEntry CreateEntry(long term) =>
        new() { Term = term, Content = CreateGenesisEntry().ToByteArray() };

    /// <summary>An entry whose connection was closed cleanly halfway through.</summary>
    private sealed class TruncatedEntry : IRaftLogEntry
    {
        public long Term => 1;

        public long? Length => 100;

        public bool IsReusable => false;

        public ValueTask WriteToAsync<TWriter>(TWriter writer, CancellationToken token)
            where TWriter : notnull, IAsyncBinaryWriter => writer.Invoke(new byte[50], token);
    }

    private sealed class FakeFollower : ILogEntryConsumer<IRaftLogEntry, Result<ReplicationStatus>>
    {
        public long? SnapshotIndex { get; private set; }

        public ValueTask<Result<ReplicationStatus>> ReadAsync<TEntry, TList>(
            TList entries,
            long? snapshotIndex,
            CancellationToken token
        )
            where TEntry : IRaftLogEntry
            where TList : IReadOnlyList<TEntry>
        {
            SnapshotIndex = snapshotIndex;
            return new(
                new Result<ReplicationStatus>
                {
                    Term = 1,
                    Value = new ReplicationStatus { Result = HeartbeatResult.ReplicatedWithLeaderTerm, LastIndex = 8 },
                }
            );
        }
    }

    /// <param name="isTruncated">Whether to simulate a leader that dies during the transfer.</param>
    private sealed class FakeSnapshot(byte[] content, bool isTruncated) : IRaftLogEntry
    {
        public long Term => 1;

        public bool IsSnapshot => true;

        public long? Length => content.Length;

        public bool IsReusable => false;

        public async ValueTask WriteToAsync<TWriter>(TWriter writer, CancellationToken token)
            where TWriter : notnull, IAsyncBinaryWriter
        {
            await writer.Invoke(content.AsMemory(0, content.Length / (isTruncated ? 2 : 1)), token);
            if (isTruncated)
            {
                throw new IOException("the connection broke");
            }
        }
    }
}
