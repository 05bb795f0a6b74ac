using Cairn.Backups.Operations;
using Cairn.Client;
using Cairn.Control;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using Cairn.Messaging.Operations;
using Google.Protobuf;

namespace Cairn.Backups.Tests;

/// <summary>Tests losses of the objects in which the backup service keeps its own state.</summary>
public sealed class LostConfigurationTests(BackupFixture fixture) : IClassFixture<BackupFixture>
{
    private const string Name = "nightly";

    private InProcessCluster Cluster => fixture.Cluster;

    [Fact]
    public async Task Backups_continue_but_none_expires_until_a_rollback_of_the_configuration_is_acknowledged()
    {
        string directory = Directory.CreateDirectory(Path.Combine(Cluster.DataDirectory, Name)).FullName;
        await fixture.Pool.CreateAsync("db", 1 << 20);
        await Cluster.CairnAsync("backup", "target", "add", Name, directory);
        await Cluster.CairnAsync("backup", "policy", "add", Name, Name, "daily=1", "--from", "vms");
        await using CairnClient client = await Cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync(BackupCatalog.PoolName);
        CairnClientOptions options = CairnClientOptions.FromFile(Cluster.ConfPath, "client.admin");
        ServiceKeyring keyring = new(ServiceKeyOwner.Backup, () => new ServiceClient(options), TimeProvider.System);
        BackupCatalog catalog = new(client, pool, keyring, TimeProvider.System);
        await BackUpAsync(catalog);

        await pool.RemoveAsync(ServiceObject.BackupLocks.Name);
        uint epoch = await RecordRollbackAsync(client, pool);
        await BackUpAsync(catalog);

        Assert.Equal(3, await BackUpAsync(catalog));
        string report = await Cluster.CairnAsync("loss", "ls");
        Assert.Contains("the backup configuration may lack its latest changes", report, StringComparison.Ordinal);

        await Cluster.CairnAsync("loss", "ack", $"{epoch}");
        await client.RefreshMapAsync();
        Assert.InRange(await BackUpAsync(catalog), 1, 2);
    }

    private static async Task<uint> RecordRollbackAsync(CairnClient client, PoolContext pool)
    {
        LossRecordUnfound record = new()
        {
            Pg = $"{pool.PoolId}.0",
            Count = 1,
            Objects = { new LostObject("", ServiceObject.BackupConfig.Name).ToWire() },
        };
        byte[] reply = await client.SendCommandAsync(new Command { LossRecordUnfound = record }.ToByteArray());
        return CommandResult.Parser.ParseFrom(reply).Epoch;
    }

    /// <summary>Runs the policy once, and returns the number of backups in the target.</summary>
    private async Task<int> BackUpAsync(BackupCatalog catalog)
    {
        VolumeInfo volume = await fixture.Pool.GetAsync("db");
        TargetRecord target = await catalog.ReadTargetAsync(Name, default);
        BackupOrder order = new(Name, target, [volume]) { Policy = Name };
        await using ChainLocks held = await catalog.LockAsync(order, static _ => { }, default);
        OperationRun? run = await catalog.TryStartAsync(BackupRequests.ForPolicy(order), default);
        await run!.RunAsync(new BackupRun(catalog, order, run).RunAsync, default);

        using BackupRepository repository = await catalog.OpenTargetAsync(Name);
        return await repository.ListAsync().CountAsync();
    }
}
