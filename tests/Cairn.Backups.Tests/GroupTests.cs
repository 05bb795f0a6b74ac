using System.Collections.Concurrent;
using Cairn.Volumes.Copying;

namespace Cairn.Backups.Tests;

/// <summary>Tests the backups of several volumes at one instant, of existing snapshots, and hooks.</summary>
public sealed class GroupTests(BackupFixture fixture) : IClassFixture<BackupFixture>, IAsyncLifetime
{
    private const int Size = 4096;

    private readonly string _name = $"n{Guid.NewGuid():N}"[..12];
    private readonly ConcurrentDictionary<string, byte[]> _objects = new();

    private InProcessCluster Cluster => fixture.Cluster;

    private string Work => Path.Combine(Cluster.DataDirectory, _name);

    private string Db => $"{_name}-db";

    private string Log => $"{_name}-log";

    public async ValueTask InitializeAsync()
    {
        Directory.CreateDirectory(Work);
        await fixture.Pool.CreateAsync(Db, Size);
        await fixture.Pool.CreateAsync(Log, Size);
        await FillAsync(1);
    }

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    [Fact]
    public async Task A_group_is_restored_together_and_an_older_snapshot_does_not_disturb_the_increments()
    {
        await Cluster.CairnAsync("backup", "target", "add", _name, Work);
        await Cluster.CairnAsync("volume", "snapshot", "create", $"vms/{Db}@monday", $"vms/{Log}");
        await FillAsync(2);
        await Cluster.CairnAsync("backup", "create", _name, $"vms/{Db}", $"vms/{Log}");

        string old = await Cluster.CairnAsync("backup", "create", _name, $"vms/{Db}@monday", $"vms/{Log}");
        await FillAsync(3);
        string next = await Cluster.CairnAsync("backup", "create", _name, $"vms/{Db}", $"vms/{Log}");

        Assert.DoesNotContain("full", next);
        foreach ((string created, byte value) in new[] { (old, (byte)1), (next, (byte)3) })
        {
            string id = created.Split(' ').First(BackupChain.IsBackupId);
            string[] restore = ["backup", "restore-group", _name, id, "--suffix", $".{value}"];
            await Cluster.CairnAsync(restore);
            await Cluster.CairnAsync(restore);

            Assert.Equal(value, await ReadAsync($"{Db}.{value}"));
            Assert.Equal(value, await ReadAsync($"{Log}.{value}"));
            ErrorAssert.Printed(ErrorCode.VolumeExists, (await Cluster.TryCairnAsync(restore[..^2])).Error);
        }
    }

    [Fact]
    public async Task A_snapshot_can_be_backed_up_twice()
    {
        await Cluster.CairnAsync("backup", "target", "add", _name, Work);
        await fixture.Pool.Snapshots.CreateAsync(Db, "monday");
        await Cluster.CairnAsync("backup", "create", _name, $"vms/{Db}@monday");
        await FillAsync(2);

        string created = await Cluster.CairnAsync("backup", "create", _name, $"vms/{Db}@monday");

        string id = created.Split([' ', ',', ':']).First(BackupChain.IsBackupId);
        await Cluster.CairnAsync("backup", "restore", _name, id, "--volume", $"vms/{Db}.restored");
        Assert.Equal(1, await ReadAsync($"{Db}.restored"));
    }

    [Fact]
    public async Task An_older_snapshot_does_not_build_on_one_that_its_own_run_removes()
    {
        await Cluster.CairnAsync("backup", "target", "add", _name, Work);
        await Cluster.CairnAsync("backup", "create", _name, $"vms/{Db}");
        VolumeSnapshot obsolete = Assert.Single(await fixture.Pool.Snapshots.ListAsync(Db));
        await fixture.Pool.Snapshots.CreateAsync(Db, "monday");
        await using (await fixture.Pool.Snapshots.OpenAsync(Db, obsolete.Name))
        {
            await Cluster.CairnAsync("backup", "create", _name, $"vms/{Db}");
        }

        string created = await Cluster.CairnAsync("backup", "create", _name, $"vms/{Db}@monday");

        Assert.Contains("created the full backup", created);
    }

    [Fact]
    public async Task Snapshots_of_the_same_name_from_different_instants_are_not_a_group()
    {
        await Cluster.CairnAsync("backup", "target", "add", _name, Work);
        await fixture.Pool.Snapshots.CreateAsync(Db, "monday");
        await fixture.Pool.Snapshots.CreateAsync(Log, "monday");

        CliResult result = await Cluster.TryCairnAsync("backup", "create", _name, $"vms/{Db}@monday", $"vms/{Log}");

        ErrorAssert.Printed(ErrorCode.InvalidArgument, result.Error, "not created by one command");
    }

    [Fact]
    public async Task The_next_run_completes_the_restore_point_of_a_run_that_was_killed_between_two_members()
    {
        string logChain = BackupChain.GetChainId((await fixture.Pool.GetAsync(Log)).Id);
        GroupBackup killed = await CreateGroupAsync(killsAfterFirstMember: true);
        await Assert.ThrowsAsync<BackupException>(() => killed.RunAsync(default));
        await FillAsync(2);

        IReadOnlyList<BackupResult> results = await (await CreateGroupAsync()).RunAsync(default);

        using BackupRepository repository = Open(static _ => Task.CompletedTask);
        BackupInfo completed = results[0].Backup;
        Assert.Equal((3, logChain), (results.Count, completed.Chain));
        Assert.Equal(2, (await repository.GetGroupAsync(completed.Id)).Count);
        Assert.Equal(1, (await repository.ReadAsync(completed).FirstAsync()).Data.Span[0]);
    }

    [Fact]
    public async Task An_incomplete_restore_point_does_not_take_the_place_of_a_complete_one()
    {
        using BackupRepository repository = Open(static _ => Task.CompletedTask);
        IReadOnlyList<BackupResult> first = await (await CreateGroupAsync()).RunAsync(default);
        await repository.RemoveAsync([first[1].Backup.Id]);
        IReadOnlyList<BackupResult> second = await (await CreateGroupAsync()).RunAsync(default);
        GroupBackup third = await CreateGroupAsync();
        await third.RunAsync(default);

        await third.PruneAsync(new ExpiryRules("policy", new BackupSchedule(["yearly=2"])), default);

        Assert.Equal(2, (await repository.GetGroupAsync(second[0].Backup.Id)).Count);
    }

    [Theory]
    [InlineData("none", "freeze snapshot thaw")]
    [InlineData("freeze", "freeze thaw")]
    [InlineData("snapshot", "freeze snapshot thaw")]
    [InlineData("thaw", "freeze snapshot thaw")]
    public async Task A_hook_always_thaws_and_any_failure_fails_the_backup(string failing, string expected)
    {
        string calls = $"{Work}/calls";
        string script = $"#!/bin/sh\n[ \"$2\" = vms/{Db} ] && echo $1 >>{calls}\n[ $1 != {failing} ]\n";
        await InstallHookAsync(script);
        FreezeHook hook = new(Work, "hook", [await fixture.Pool.GetAsync(Db)]);

        Exception? failure = await Record.ExceptionAsync(() => hook.RunAsync(CreateSnapshotAsync, default));

        Assert.Equal(expected, string.Join(' ', await File.ReadAllLinesAsync(calls)));
        Assert.Equal(failing != "none", failure is BackupException);

        async Task CreateSnapshotAsync(CancellationToken token)
        {
            await File.AppendAllTextAsync(calls, "snapshot\n", token);
            if (failing == "snapshot")
            {
                throw new BackupException(ErrorCode.Failed, "no snapshot");
            }
        }
    }

    [Fact]
    public async Task A_backup_runs_while_its_cluster_is_full()
    {
        await using InProcessCluster full = await InProcessCluster.StartAsync();
        await full.CreatePoolAsync("vms");
        await full.CreatePoolAsync(BackupCatalog.PoolName);
        await full.CairnAsync("volume", "create", "vms/db", "4096");
        await full.CairnAsync("backup", "target", "add", _name, Work);

        await full.CairnAsync("osd", "set", "full");

        Assert.Contains("created the full backup", await full.CairnAsync("backup", "create", _name, "vms/db"));
        ErrorAssert.Printed(
            ErrorCode.NoSpace,
            (await full.TryCairnAsync("backup", "target", "add", "other", Work)).Error
        );
    }

    private async Task InstallHookAsync(string script)
    {
        await File.WriteAllTextAsync($"{Work}/hook", script);
        File.SetUnixFileMode($"{Work}/hook", UnixFileMode.UserRead | UnixFileMode.UserExecute);
    }

    private BackupRepository Open(Func<int, Task> beforeRequest) =>
        new(new MemoryBackupStore(_objects) { BeforeRequest = beforeRequest }, new BackupObjectCodec(key: null));

    private async Task<GroupBackup> CreateGroupAsync(bool killsAfterFirstMember = false)
    {
        BackupRepository repository = Open(static _ => Task.CompletedTask);
        BackupRepository failing = Open(_ =>
            killsAfterFirstMember && !_objects.IsEmpty
                ? throw new BackupException(ErrorCode.Interrupted, "killed")
                : Task.CompletedTask
        );

        VolumeInfo db = await fixture.Pool.GetAsync(Db);
        VolumeInfo log = await fixture.Pool.GetAsync(Log);
        VolumeBackup[] members =
        [
            new(repository.GetChain(db.Id), fixture.Pool, db, "t", new CopyEngine()),
            new(failing.GetChain(log.Id), fixture.Pool, log, "t", new CopyEngine()),
        ];
        return new GroupBackup(members) { Policy = "policy" };
    }

    private async Task FillAsync(byte value)
    {
        foreach (string name in new[] { Db, Log })
        {
            await using Volume volume = await fixture.Pool.OpenAsync(name);
            await volume.WriteAsync(0, Enumerable.Repeat(value, Size).ToArray());
        }
    }

    private async Task<byte> ReadAsync(string name)
    {
        await using Volume volume = await fixture.Pool.OpenAsync(name, readOnly: true);
        byte[] content = new byte[Size];
        await volume.ReadAsync(0, content);
        return Assert.Single(content.Distinct());
    }
}
