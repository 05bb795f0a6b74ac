using System.Runtime.InteropServices;
using System.Security.Cryptography;
using System.Text.Json.Nodes;
using Cairn.BackupService;
using Cairn.Client;
using Cairn.Control;
using Cairn.Maps.Auth;

namespace Cairn.Backups.Tests;

/// <summary>Tests the commands and the service, with directories and clusters as targets.</summary>
public sealed class BackupCommandTests(BackupFixture fixture) : IClassFixture<BackupFixture>, IAsyncLifetime
{
    private readonly string _name = $"n{Guid.NewGuid():N}"[..12];

    private InProcessCluster Cluster => fixture.Cluster;

    private string Volume => $"vms/{_name}";

    private string Work => Path.Combine(Cluster.DataDirectory, _name);

    public async ValueTask InitializeAsync()
    {
        Directory.CreateDirectory($"{Work}/target");
        await fixture.Pool.CreateAsync(_name, 9 << 20, 256 << 10);
        await WriteAsync(RandomNumberGenerator.GetBytes(128 << 10));
    }

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    [Fact]
    public async Task A_damaged_backup_fails_verification_and_leaves_neither_a_volume_nor_a_file_and_a_full_backup_replaces_it()
    {
        // The data needs two packs, and has a hole.
        byte[] image = new byte[9 << 20];
        RandomNumberGenerator.Fill(image.AsSpan(0, 5 << 20));
        image[8 << 20] = 1;
        await WriteAsync(image);
        await Cluster.CairnAsync("backup", "target", "add", _name, $"{Work}/target");
        string id = await CreateAsync();
        File.Delete(Directory.GetFiles(Work, "0.1", SearchOption.AllDirectories).Single());

        CliResult verified = await Cluster.TryCairnAsync("backup", "verify", _name);
        Assert.Equal(
            (1, true),
            (verified.ExitCode, verified.Output.Contains("0.1 is missing", StringComparison.Ordinal))
        );
        foreach (
            string[] destination in (string[][])
                [
                    ["--volume", $"{Volume}-2"],
                    ["--file", $"{Work}/image"],
                ]
        )
        {
            ErrorAssert.Printed(
                ErrorCode.DataCorrupt,
                (await Cluster.TryCairnAsync(["backup", "restore", _name, id, .. destination])).Error
            );
        }

        Assert.Empty(Directory.GetFiles(Work));
        await Assert.ThrowsAsync<VolumeNotFoundException>(() => fixture.Pool.GetAsync($"{_name}-2"));
        string full = await CreateAsync("--full");
        await Cluster.CairnAsync("backup", "rm", _name, id);
        await Cluster.CairnAsync("backup", "verify", _name);
        await Cluster.CairnAsync("backup", "restore", _name, full, "--volume", $"{Volume}-2");
        await Cluster.CairnAsync("volume", "cp", $"{Volume}-2", $"{Volume}-3");
        await Cluster.CairnAsync("volume", "export", $"{Volume}-3", $"{Work}/image");
        Assert.Equal(image, await File.ReadAllBytesAsync($"{Work}/image"));
        await fixture.Pool.Snapshots.CreateAsync(_name, $"backup-{_name}-20261230");
        await Cluster.CairnAsync("backup", "target", "rm", _name);
        Assert.Equal($"backup-{_name}-20261230", Assert.Single(await fixture.Pool.Snapshots.ListAsync(_name)).Name);
    }

    [Fact]
    public async Task A_restore_that_skips_damage_keeps_the_rest_lists_the_lost_range_and_fails()
    {
        byte[] image = RandomNumberGenerator.GetBytes(9 << 20);
        await WriteAsync(image);
        await Cluster.CairnAsync("backup", "target", "add", _name, $"{Work}/target");
        string id = await CreateAsync();
        File.Delete(Directory.GetFiles(Work, "0.1", SearchOption.AllDirectories).Single());
        image.AsSpan(4 << 20, 4 << 20).Clear();

        string[] restore = ["backup", "restore", _name, id, "--skip-damaged"];
        CliResult toFile = await Cluster.TryCairnAsync([.. restore, "--file", $"{Work}/image"]);
        CliResult toVolume = await Cluster.TryCairnAsync([.. restore, "--volume", $"{Volume}-2"]);

        foreach (CliResult result in new[] { toFile, toVolume })
        {
            Assert.NotEqual(0, result.ExitCode);
            ErrorAssert.Mentions(result.Error, $"lost {4 << 20} bytes at offset {4 << 20}", "0.1 is missing");
        }

        await Cluster.CairnAsync("volume", "export", $"{Volume}-2", $"{Work}/exported");
        Assert.Equal(image, await File.ReadAllBytesAsync($"{Work}/image"));
        Assert.Equal(image, await File.ReadAllBytesAsync($"{Work}/exported"));
    }

    [Fact]
    public async Task A_restored_volume_gets_the_labels_the_limits_and_the_lock_mode_of_its_backup()
    {
        VolumeSettings settings = new()
        {
            Labels = new Dictionary<string, string> { ["tier"] = _name },
            OperationsPerSecond = 5000,
            BytesPerSecond = 1 << 30,
            HasStrictLock = true,
        };
        await fixture.Pool.UpdateAsync(_name, settings);
        await Cluster.CairnAsync("backup", "target", "add", _name, $"{Work}/target");

        await Cluster.CairnAsync("backup", "restore", _name, await CreateAsync(), "--volume", $"{Volume}-2");

        VolumeInfo restored = await fixture.Pool.GetAsync($"{_name}-2");
        Assert.Equal(_name, restored.Labels["tier"]);
        Assert.Equal(new VolumeLimits(5000, 1 << 30), restored.Limits);
        Assert.True(restored.HasStrictLock);
    }

    [Fact]
    public async Task The_service_reports_damage_in_a_manual_backup_until_the_next_backup_has_repaired_it()
    {
        await Cluster.CairnAsync("backup", "target", "add", _name, $"{Work}/target");
        await CreateAsync();
        string pack = Directory.GetFiles(Work, "0.0", SearchOption.AllDirectories).Single();
        byte[] stored = await File.ReadAllBytesAsync(pack);
        stored[1000] ^= 1;
        await File.WriteAllBytesAsync(pack, stored);
        await Cluster.CairnAsync("backup", "setup");

        await using InProcessService service = StartService();
        await Hang.UntilAsync(IsReportedAsync);
        await CreateAsync();
        await Hang.UntilAsync(async () => !await IsReportedAsync());

        Assert.Contains("2 of 2 backups", await Cluster.CairnAsync("backup", "verify", _name));

        async Task<bool> IsReportedAsync()
        {
            string status = await Cluster.CairnAsync("backup", "status");
            return status.Contains($"damaged: 1 backup(s) in {_name}", StringComparison.Ordinal);
        }
    }

    [Fact]
    public async Task The_status_names_a_policy_without_volumes_a_reused_name_and_a_volume_that_has_left()
    {
        string[] addLabeled =
        [
            "backup",
            "policy",
            "add",
            _name,
            _name,
            "daily=1",
            "--from",
            "vms",
            "--label",
            $"gap={_name}",
        ];
        await Cluster.CairnAsync("backup", "target", "add", _name, $"{Work}/target");
        await Cluster.CairnAsync(addLabeled);
        try
        {
            Assert.Contains("unprotected: the policy selects no volume", await GetStatusAsync());

            await Cluster.CairnAsync("volume", "set", Volume, "label", $"gap={_name}");
            await Cluster.CairnAsync("backup", "setup");
            await using (StartService())
            {
                await Hang.UntilAsync(GetStatusAsync, static status =>
                    status.EndsWith(" ok", StringComparison.Ordinal)
                );
            }

            await Cluster.CairnAsync("volume", "set", Volume, "label", "gap=other");
            ErrorAssert.Mentions(await GetStatusAsync(), Volume, "it has left the policy");
            await Cluster.CairnAsync([.. addLabeled, "--replace"]);
            Assert.DoesNotContain("it has left the policy", await GetStatusAsync());

            await Cluster.CairnAsync("backup", "policy", "add", _name, _name, "daily=1", "--from", Volume, "--replace");
            await Cluster.CairnAsync("volume", "rename", Volume, $"{_name}-old");
            Assert.DoesNotContain("unprotected", await GetStatusAsync());
            await fixture.Pool.CreateAsync(_name, 4096);
            Assert.Contains($"had this name, which is now {Volume}-old", await GetStatusAsync());
        }
        finally
        {
            await Cluster.CairnAsync("backup", "policy", "rm", _name);
        }

        async Task<string> GetStatusAsync()
        {
            string[] lines = (await Cluster.CairnAsync("backup", "status")).Split('\n');
            return string.Join('\n', lines.Where(line => line.Contains(_name, StringComparison.Ordinal))).TrimEnd();
        }
    }

    [Fact]
    public async Task A_slow_removal_spares_a_later_target_of_that_name_and_its_snapshot()
    {
        await Cluster.CairnAsync("backup", "target", "add", _name, $"{Work}/target");
        await using CairnClient client = await Cluster.ConnectAsync();
        PoolContext catalogPool = await client.OpenPoolAsync(BackupCatalog.PoolName);
        CairnClientOptions options = CairnClientOptions.FromFile(Cluster.ConfPath, "client.admin");
        ServiceKeyring keyring = new(ServiceKeyOwner.Backup, () => new ServiceClient(options), TimeProvider.System);
        BackupCatalog catalog = new(client, catalogPool, keyring, TimeProvider.System);

        BackupException refusal = await Assert.ThrowsAsync<BackupException>(() =>
            catalog.RemoveTargetAsync(_name, ListPoolsAfterReplacingTarget())
        );

        Assert.Equal(ErrorCode.ConcurrentChange, refusal.Code);
        Assert.Single(await fixture.Pool.Snapshots.ListAsync(_name));
        await Cluster.CairnAsync("backup", "target", "rm", _name);
    }

    /// <summary>A removal enumerates the pools after it has looked up its target, so this runs in between.</summary>
    private IEnumerable<string> ListPoolsAfterReplacingTarget()
    {
        Task.Run(ReplaceAsync).GetAwaiter().GetResult();
        yield return "vms";

        async Task ReplaceAsync()
        {
            await Cluster.CairnAsync("backup", "target", "rm", _name);
            await Cluster.CairnAsync("backup", "target", "add", _name, $"{Work}/target");
            await CreateAsync();
        }
    }

    [Fact]
    public async Task Space_is_freed_without_an_inventory_once_the_list_of_backups_is_confirmed()
    {
        await Cluster.CairnAsync("backup", "target", "add", _name, $"{Work}/target");
        string removed = await CreateAsync();
        string kept = await CreateAsync("--full");
        string chain = kept[..BackupChain.IdLength];
        File.Delete($"{Work}/target/backups/{chain}/inventory");
        CliResult refused = await Cluster.TryCairnAsync("backup", "rm", _name, removed);
        ErrorAssert.Printed(ErrorCode.NotFound, refused.Error, "backup adopt");

        string shown = await Cluster.CairnAsync("backup", "adopt", _name);
        string code = shown.Split("--confirm")[1].Trim();
        await Cluster.CairnAsync("backup", "adopt", _name, "--confirm", code, "--format", "json");

        Assert.Contains(kept, shown);
        Assert.Single(Directory.GetDirectories($"{Work}/target/data/{chain}"));
        Assert.Contains("nothing to adopt", await Cluster.CairnAsync("backup", "adopt", _name));
        await Cluster.CairnAsync("backup", "verify", _name);
    }

    [Fact]
    public async Task Files_that_are_planted_in_a_directory_neither_overwrite_others_nor_stop_backups()
    {
        await File.WriteAllTextAsync($"{Work}/victim", "intact");
        File.CreateSymbolicLink($"{Work}/target/cairn-backups.partial", $"{Work}/victim");
        await Cluster.CairnAsync("backup", "target", "add", _name, $"{Work}/target");
        string chain = $"{Work}/target/backups/{(await CreateAsync())[..16]}";
        Assert.Equal(0, mkfifo($"{chain}/99999999-00000000.start", UnixFileMode.UserRead | UnixFileMode.UserWrite));

        await Cluster.CairnAsync("backup", "verify", _name, await CreateAsync());
        Assert.Equal("intact", await File.ReadAllTextAsync($"{Work}/victim"));
    }

    [Fact]
    public async Task The_service_backs_up_the_labeled_volumes_expires_its_own_backups_and_reports_a_failure_while_it_lasts()
    {
        await Cluster.CairnAsync("volume", "set", Volume, "label", $"test={_name}");
        await Cluster.CairnAsync("backup", "target", "add", _name, $"{Work}/target");
        string manual = await CreateAsync();
        await Cluster.CairnAsync(
            "backup",
            "policy",
            "add",
            _name,
            _name,
            "10s=1",
            "--from",
            "vms",
            "--label",
            $"test={_name}"
        );
        ErrorAssert.Printed(ErrorCode.InUse, (await Cluster.TryCairnAsync("backup", "target", "rm", _name)).Error);
        await Cluster.CairnAsync("backup", "setup");
        Assert.Contains(manual, await Cluster.CairnAsync("backup", "ls", _name, "--format", "json"));

        // Polling with a command would connect to the cluster each time.
        using BackupRepository target = await BackupRepository.OpenAsync(new($"{Work}/target"), TimeProvider.System);
        async Task<string[]> ListAsync() => await target.ListAsync().Select(static backup => backup.Id).ToArrayAsync();
        async Task<bool> IsFailingAsync() =>
            (await Cluster.TryCairnAsync("health", "detail")).Output.Contains(
                $"{Volume} (policy {_name}) failed",
                StringComparison.Ordinal
            );

        Directory.Move($"{Work}/target", $"{Work}/unmounted");
        try
        {
            await using InProcessService service = StartService();
            await Hang.UntilAsync(IsFailingAsync);
            Directory.Move($"{Work}/unmounted", $"{Work}/target");
            await Hang.UntilAsync(ListAsync, static ids => ids.Length > 1);
            await Hang.UntilAsync(async () => !await IsFailingAsync());
            string first = (await ListAsync())[1];

            // The policy also keeps its previous backup, which is the newest that has been read back.
            await Hang.UntilAsync(ListAsync, ids => !ids.Contains(first));
            Assert.Equal(manual, (await ListAsync())[0]);
        }
        finally
        {
            await Cluster.CairnAsync("backup", "policy", "rm", _name);
        }
    }

    [Fact]
    public async Task Removing_a_cluster_as_a_target_ends_its_mirrors_unless_one_is_demoted_and_keeps_the_standbys()
    {
        string standby = $"{_name}/{_name}";
        await Cluster.CreatePoolAsync(_name);
        await Cluster.CairnAsync("backup", "target", "add-cluster", _name, Cluster.ConfPath, "client.admin", _name);
        await Cluster.CairnAsync("backup", "create", _name, Volume);
        await Cluster.CairnAsync("volume", "demote", Volume);
        CliResult refused = await Cluster.TryCairnAsync("backup", "target", "rm", _name);
        await Cluster.CairnAsync("volume", "promote", Volume, "--format", "json");

        await Cluster.CairnAsync("backup", "target", "rm", _name);

        ErrorAssert.Printed(ErrorCode.InUse, refused.Error, Volume);
        Assert.Empty(await fixture.Pool.Snapshots.ListAsync(_name));
        ErrorAssert.Mentions(await Cluster.CairnAsync("volume", "info", standby), $"copy of {Volume}", "cairn-mirror-");
        Assert.Contains("daily=3", await Cluster.CairnAsync("volume", "snapshot", "retention", standby, "daily=3"));
    }

    [Fact]
    [Soak]
    public async Task The_service_mirrors_a_volume_with_the_rights_in_the_guide_and_follows_a_failover()
    {
        string standby = $"{_name}/{_name}";
        string profile = $"profile volumes pool={_name}";
        await Cluster.CreatePoolAsync(_name);
        await Cluster.CairnAsync(
            "auth",
            "add",
            $"client.{_name}",
            "mon",
            $"{profile}, profile volumes-backup pool={_name}",
            "osd",
            profile
        );
        await Cluster.CairnAsync("auth", "issue", $"client.{_name}");
        await Cluster.CairnAsync("backup", "target", "add-cluster", _name, Cluster.ConfPath, $"client.{_name}", _name);
        await Cluster.CairnAsync("backup", "policy", "add", _name, _name, "daily=1", "--from", Volume);
        await Cluster.CairnAsync("backup", "setup");
        Task WaitForAsync(string pool, string state) =>
            Hang.UntilAsync(
                () => Cluster.CairnAsync("volume", "ls", pool),
                list => list.Split('\n').Any(l => l.Contains(_name) && l.Contains(state))
            );

        await Cluster.CairnAsync("backup", "create", _name, Volume);
        await WaitForAsync(_name, "standby, lag");
        Assert.Contains("cairn-mirror-", await Cluster.CairnAsync("backup", "status"));
        ErrorAssert.Printed(
            ErrorCode.InvalidArgument,
            (await Cluster.TryCairnAsync("backup", "create", _name, Volume, "--full")).Error,
            "is a cluster"
        );
        await Cluster.CairnAsync("volume", "demote", Volume);
        try
        {
            await using InProcessService service = StartService();
            await using CairnClient client = await Cluster.ConnectAsync();
            VolumePool standbys = await VolumePool.OpenAsync(client, _name);
            await Hang.UntilAsync(
                () => standbys.GetAsync(_name),
                static volume => volume.MirrorRole == MirrorRole.Ready
            );
            await WaitForAsync(_name, "ready for promotion");
            await Cluster.CairnAsync("volume", "promote", standby);
            await Cluster.CairnAsync("volume", "resize", standby, "+1M");
            await Cluster.CairnAsync("backup", "policy", "add", _name, _name, "10s=1", "--from", Volume, "--replace");
            await Hang.UntilAsync(async () =>
                await fixture.Pool.GetAsync(_name) is { Size: 10 << 20, Operation: VolumeOperation.None }
            );
        }
        finally
        {
            await Cluster.CairnAsync("backup", "policy", "rm", _name);
        }
    }

    [Fact]
    [Soak]
    public async Task A_move_needs_room_and_takes_the_backup_chain_along_but_grants_nothing()
    {
        await Cluster.CreatePoolAsync(_name);
        await Cluster.CairnAsync("backup", "target", "add", _name, $"{Work}/target");
        await CreateAsync();
        await Cluster.CairnAsync("backup", "policy", "add", _name, _name, "daily=1", "--from", Volume);
        await Cluster.CairnAsync("pool", "set", _name, "quota_max_bytes", "64K");
        ErrorAssert.Printed(
            ErrorCode.QuotaExceeded,
            (await Cluster.TryCairnAsync("volume", "move", Volume, _name)).Error
        );
        await Cluster.CairnAsync("pool", "set", _name, "quota_max_bytes", "1G");
        CliResult moved = await Cluster.TryCairnAsync("volume", "move", Volume, _name);
        await Cluster.CairnAsync("backup", "policy", "rm", _name);

        Assert.Equal(0, moved.ExitCode);
        Assert.Contains($"cairn backup grant {_name}", moved.Error);
        Assert.Contains(
            $"client.cairn-backup gains mon 'profile volumes-backup pool={_name}'",
            await Cluster.CairnAsync("backup", "grant", _name)
        );
        Assert.Contains("incremental backup", await Cluster.CairnAsync("backup", "create", _name, $"{_name}/{_name}"));
        Assert.Contains("2 of 2 backups", await Cluster.CairnAsync("backup", "verify", _name));
    }

    [Fact]
    public async Task A_move_does_not_turn_a_snapshot_with_the_name_and_time_of_the_base_into_the_base()
    {
        await Cluster.CreatePoolAsync(_name);
        await Cluster.CairnAsync("backup", "target", "add", _name, $"{Work}/target");
        await fixture.Pool.ResizeAsync(_name, 4096, allowShrink: true);
        await CreateAsync();
        string name = Assert.Single(await fixture.Pool.Snapshots.ListAsync(_name)).Name;
        await fixture.Pool.Snapshots.RemoveAsync(_name, [name]);
        await fixture.Pool.Snapshots.CreateAsync(_name, name);
        await Cluster.CairnAsync("volume", "move", Volume, _name);

        Assert.Contains("full backup", await Cluster.CairnAsync("backup", "create", _name, $"{_name}/{_name}"));
    }

    // A child process would briefly inherit the file locks of the monitors in this process.
    [DllImport("libc")]
    private static extern int mkfifo([MarshalAs(UnmanagedType.LPUTF8Str)] string path, UnixFileMode mode);

    private async Task WriteAsync(byte[] data)
    {
        await using Volume volume = await fixture.Pool.OpenAsync(_name);
        await volume.WriteAsync(0, data);
    }

    private InProcessService StartService() =>
        InProcessService.Start(BackupCommandLine.Build(), "--conf", Cluster.ConfPath);

    private async Task<string> CreateAsync(params string[] options) =>
        (string)
            JsonNode.Parse(
                await Cluster.CairnAsync(["backup", "create", _name, Volume, "--format", "json", .. options])
            )![0]!["backup"]!["id"]!;
}
