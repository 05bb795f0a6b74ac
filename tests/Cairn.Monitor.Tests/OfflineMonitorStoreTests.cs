using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Rescue;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Rescue;
using Cairn.Monitor.State.Wire;
using DotNext.Net.Cluster.Consensus.Raft;
using Google.Protobuf;
using StateEntry = Cairn.Monitor.State.Wire.LogEntry;

namespace Cairn.Monitor.Tests;

/// <summary>Tests reading and rebuilding the data directory of a surviving monitor.</summary>
public sealed class OfflineMonitorStoreTests : IDisposable
{
    private readonly DirectoryInfo _root = Directory.CreateTempSubdirectory("cairn-stopped-");

    private string DataDirectory => Path.Combine(_root.FullName, "mon.a");

    public void Dispose() => _root.Delete(recursive: true);

    /// <summary>
    /// A majority may have acknowledged the last entry without this monitor learning of it before the others were lost.
    /// </summary>
    [Fact]
    public async Task Reading_applies_the_entire_log_and_does_not_modify_the_directory()
    {
        await FillAsync();
        OfflineMonitorStore stopped = await OfflineMonitorStore.ReadAsync(DataDirectory, CancellationToken.None);
        Assert.Equal(2u, stopped.State.Epoch.Value);
        Assert.Equal(2, stopped.Index);

        await using MonitorStateMachine machine = await MonitorStateMachine.OpenAsync(
            DataDirectory,
            CancellationToken.None
        );
        await using DurableRaftLog log = await DurableRaftLog.OpenAsync(DataDirectory, machine, CancellationToken.None);
        Assert.Equal(1u, machine.State.Epoch.Value);
    }

    /// <summary>
    /// Otherwise another monitor that returned with its old data directory would consider its log the newer one.
    /// </summary>
    [Fact]
    public async Task The_new_log_is_longer_and_has_a_later_term_than_any_lost_log()
    {
        await FillAsync();
        OfflineMonitorStore stopped = await OfflineMonitorStore.ReadAsync(DataDirectory, CancellationToken.None);
        MonitorState state = MonitorRecoveryPlan
            .Create(stopped.State, null, [])!
            .BuildState(new MonitorEntry("a", "10.0.0.1:3300", "10.0.0.1:3301"));
        string? old = await stopped.ReplaceAsync(
            DataDirectory + "/",
            state,
            "a",
            DateTimeOffset.UtcNow,
            CancellationToken.None
        );

        OfflineMonitorStore rebuilt = await OfflineMonitorStore.ReadAsync(DataDirectory, CancellationToken.None);
        Assert.Equal(state.Map!.Digest, rebuilt.State.Map!.Digest);
        Assert.True(rebuilt.Index >= 1000 * stopped.State.Epoch.Value);
        Assert.True(rebuilt.Term > stopped.Term + 1_000_000);
        Assert.Equal(2u, (await OfflineMonitorStore.ReadAsync(old!, CancellationToken.None)).State.Epoch.Value);
        Assert.Equal(DataDirectory, Path.GetDirectoryName(old)); // The data directory may be a mount point.
    }

    private async Task FillAsync()
    {
        await using MonitorStateMachine machine = await MonitorStateMachine.OpenAsync(
            DataDirectory,
            CancellationToken.None
        );
        await using DurableRaftLog log = await DurableRaftLog.OpenAsync(DataDirectory, machine, CancellationToken.None);
        IPersistentState raft = log;
        await raft.AppendAsync(
            CreateEntry(new Change { Genesis = new Genesis { Fsid = WireGuid.Write(Guid.NewGuid()) } })
        );
        await raft.AppendAsync(
            CreateEntry(
                new Change
                {
                    Command = new Command
                    {
                        Id = WireGuid.Write(Guid.NewGuid()),
                        ChangeFlags = new ChangeFlags { Set = { "noout" } },
                    },
                }
            )
        );
        await raft.CommitAsync(1);
        await raft.WaitForApplyAsync(1);
    }

    private static BinaryLogEntry CreateEntry(Change change) =>
        new()
        {
            Term = 1,
            Content = new StateEntry { FeatureLevel = FeatureLevel.Latest, Changes = { change } }.ToByteArray(),
        };
}
