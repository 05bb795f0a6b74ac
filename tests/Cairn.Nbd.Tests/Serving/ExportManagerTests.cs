using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Serving;
using Cairn.Volumes;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Nbd.Tests.Serving;

/// <summary>The volume "data/c" is a clone of "data/v@s", which is filled with sevens.</summary>
public sealed class ExportManagerTests : IAsyncLifetime
{
    private const int Size = 128 << 10;

    private readonly VolumeTestContext _world = new();
    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-");
    private ExportManager _exports = null!;

    private VolumePool Pool => _world.Pool;

    public async ValueTask InitializeAsync()
    {
        await using Volume volume = await _world.CreateAsync(Size);
        await volume.WriteAsync(0, Enumerable.Repeat((byte)7, Size).ToArray());
        await Pool.Snapshots.CreateAsync("v", "s");
        await Pool.Clones.CreateAsync("v", "s", "c");
        _exports = StartServer();
    }

    public ValueTask DisposeAsync()
    {
        _directory.Delete(recursive: true);
        return _world.DisposeAsync();
    }

    [Fact]
    public async Task A_new_client_sees_a_restore_although_an_idle_one_has_the_volume_open()
    {
        await Pool.Snapshots.CreateAsync("c", "s");
        await Pool.Clones.FlattenAsync("c");
        Export idle = await OpenAsync("data/c");
        await Assert.ThrowsAsync<VolumeException>(() => Pool.Snapshots.RestoreAsync("c", "s"));
        await Pool.Snapshots.RestoreAsync("c", "s", force: true);

        Export fresh = await OpenAsync("data/c");
        Assert.Equal(7, await ReadLastByteAsync(fresh));
        await fresh.Volume.WriteAsync(0, new byte[1]);
        ErrorAssert.Is(
            ErrorCode.VolumeInvalidated,
            await Assert.ThrowsAsync<VolumeException>(() => ReadLastByteAsync(idle))
        );
    }

    [Theory]
    [InlineData("data/v", "data/v:shared")]
    [InlineData("data/v:shared", "data/v")]
    public async Task Each_client_gets_the_mode_that_it_requested_and_only_one_mode_can_write(
        string first,
        string second
    )
    {
        Export reader = await OpenAsync(first);
        Export writer = await OpenAsync(second);
        Assert.Equal((first != "data/v", second != "data/v"), (reader.Volume.IsShared, writer.Volume.IsShared));
        WriterAdmissionPolicy policy = _exports.WriterAdmissionPolicy;
        Task AdmitAsync(Export export) =>
            policy.AdmitAsync(policy.Register(export.Volume, static () => null)).WaitAsync(Hang.Limit);
        await AdmitAsync(writer);
        await writer.Volume.WriteAsync(Size - 1, new byte[] { 9 });
        Assert.Equal(9, await ReadLastByteAsync(reader));
        ErrorAssert.Is(ErrorCode.VolumeInUse, await Assert.ThrowsAsync<VolumeLockException>(() => AdmitAsync(reader)));

        await _exports.CloseAsync(reader);
        Assert.Single(Pool.GetLockOwners(writer.Volume.Info));
        await writer.Volume.WriteAsync(0, new byte[1]);
    }

    [Fact]
    public async Task An_absent_writer_can_still_resume_after_a_reader_has_closed_the_volume()
    {
        Export writer = await OpenAsync("data/v");
        Export reader = await OpenAsync("data/v");
        await RecordWriterAsync(writer, "data/v");
        await _exports.CloseAsync(writer, mayReconnect: true);
        await _exports.CloseAsync(reader);
        Assert.Contains("here", (await OpenAsync("data/v")).Volume.View.Objects.GetLock().ResumableEndpoints);
    }

    [Theory]
    [InlineData("data/v", false)]
    [InlineData("data/v", true)]
    [InlineData("data/v:shared", false)]
    [InlineData("data/v:shared", true)]
    public async Task The_next_server_reclaims_the_lock_for_an_idle_writer_unless_it_was_broken(
        string name,
        bool isBroken
    )
    {
        Export writer = await OpenAsync(name);
        await RecordWriterAsync(writer, name);
        await (isBroken ? Pool.BreakLockAsync("v") : _exports.CloseAsync(writer, mayReconnect: true));
        await Pool.BreakLockAsync("v"); // On a volume that is not locked, this only erases the record of takeovers.

        _exports = StartServer();
        ReconnectRegistry registry = OpenRegistry();
        using CancellationTokenSource stopping = new();
        IdleClientProxy proxy = new(_exports, registry, registry.Inherited[0], TimeProvider.System);
        Task running = proxy.RunAsync(stopping.Token);
        await proxy.Ready.WaitAsync(Hang.Limit);
        Assert.Equal(
            isBroken ? (ClientRole.Displaced, 0) : (ClientRole.Writer, 1),
            (registry.Inherited[0].Role, Pool.GetLockOwners(writer.Volume.Info).Count)
        );
        await stopping.CancelAsync();
        await running.WaitAsync(Hang.Limit);
    }

    [Fact]
    public async Task Attaching_a_volume_displaces_a_guest_that_has_not_reconnected()
    {
        Export writer = await OpenAsync("data/v");
        await RecordWriterAsync(writer, "data/v");
        await _exports.CloseAsync(writer, mayReconnect: true);

        _exports = StartServer();
        ReconnectRegistry registry = OpenRegistry();
        DeviceVolumeProvider devices = new(
            _exports,
            LocalClientIdSet.Register(Path.Combine(_directory.FullName, "ids"), 1)
        );
        Assert.Null(
            await devices
                .AcquireLockOrGetConflictAsync(await OpenAsync("data/v"), force: false, default)
                .WaitAsync(Hang.Limit)
        );
        Assert.Equal(ClientRole.Displaced, Assert.Single(registry.Inherited).Role);
    }

    [Fact]
    public async Task A_new_client_sees_neither_an_old_size_nor_what_was_cut_off()
    {
        await OpenAsync("data/c");
        await Pool.ResizeAsync("c", 2 * Size);
        Assert.Equal(2 * Size, (await OpenAsync("data/c")).Info.Size);

        await Pool.ResizeAsync("c", Size / 2, allowShrink: true, force: true);
        await Pool.ResizeAsync("c", Size);
        Assert.Equal(0, await ReadLastByteAsync(await OpenAsync("data/c")));
    }

    [Fact]
    public async Task A_new_client_does_not_see_the_parent_of_a_flattened_clone()
    {
        await OpenAsync("data/c");
        await Pool.Clones.FlattenAsync("c");
        await using Volume other = await Pool.OpenAsync("c");
        await other.WriteZeroesAsync(0, Size);
        Assert.Equal(0, await ReadLastByteAsync(await OpenAsync("data/c")));
    }

    [Fact]
    public async Task A_new_client_gets_the_snapshot_that_has_the_name_now()
    {
        await Pool.Snapshots.CreateAsync("v", "backup");
        await OpenAsync("data/v@backup");
        await Pool.Snapshots.RemoveAsync("v", ["backup"], force: true);
        await using Volume volume = await Pool.OpenAsync("v");
        await volume.WriteAsync(Size - 1, new byte[] { 8 });
        await Pool.Snapshots.CreateAsync("v", "backup");
        Assert.Equal(8, await ReadLastByteAsync(await OpenAsync("data/v@backup")));
    }

    /// <summary>The command ID becomes the volume ID, so a client can choose one that exists in another pool.</summary>
    [Fact]
    public async Task Volumes_of_different_pools_with_the_same_ID_are_different_exports()
    {
        VolumeInfo victim = await Pool.GetAsync("v");
        Maps.Volumes.VolumeCommand create = new()
        {
            Volumes =
            {
                new Maps.Volumes.VolumeTarget { Pool = 2, Name = "twin" },
            },
            Client = new() { Id = 1 },
            Create = new() { Size = Size },
        };
        _world.Execute(
            new Command
            {
                Id = Google.Protobuf.ByteString.CopyFrom(Convert.FromHexString(victim.Id)),
                Session = new() { Id = Google.Protobuf.ByteString.CopyFrom(new byte[16]), Stamp = new() },
                Volume = create,
            }
        );

        Assert.Equal(7, await ReadLastByteAsync(await OpenAsync("data/v")));
        Export twin = await OpenAsync("other/twin");
        Assert.Equal((victim.Id, 0), (twin.Volume.Info.Id, await ReadLastByteAsync(twin)));
    }

    [Fact]
    public async Task A_client_that_may_reconnect_counts_as_a_user_across_a_restart_of_the_server()
    {
        await _exports.CloseAsync(await OpenAsync("data/c"), mayReconnect: true);
        ErrorAssert.Is(ErrorCode.VolumeInUse, await Assert.ThrowsAsync<VolumeException>(() => Pool.RemoveAsync("c")));

        _exports = StartServer();
        Export resumed = await OpenAsync("data/c", isNewClient: false);
        Assert.Single((await Pool.GetAsync("c")).Users);
        await _exports.CloseAsync(resumed);
        await Pool.RemoveAsync("c");
    }

    [Fact]
    public async Task After_a_forced_restore_the_next_server_refuses_a_client_that_may_be_reconnecting()
    {
        await OpenAsync("data/v");
        await Pool.Snapshots.RestoreAsync("v", "s", force: true);

        _exports = StartServer();
        VolumeException error = await Assert.ThrowsAsync<VolumeException>(() =>
            OpenAsync("data/v", isNewClient: false)
        );
        ErrorAssert.Is(ErrorCode.VolumeInvalidated, error, "restart this client");
        await OpenAsync("data/v");
    }

    [Theory]
    [InlineData("data/v")]
    [InlineData("data/v@s")]
    public async Task A_reconnecting_client_follows_its_volume_through_a_rename(string name)
    {
        ExportBinding binding = await ConnectAsync(name);
        await Pool.RenameAsync("v", "renamed");
        Assert.Equal(binding, (await ReconnectAsync(binding)).Bind(default, name) with { Version = binding.Version });
    }

    [Theory]
    [InlineData("renamed")]
    [InlineData("removed")]
    [InlineData("restored")]
    [InlineData("fenced")]
    [InlineData("snapshot replaced")]
    public async Task A_reconnecting_client_never_gets_other_content(string change)
    {
        await Pool.Snapshots.CreateAsync("c", "s");
        ExportBinding binding = await ConnectAsync(change == "snapshot replaced" ? "data/c@s" : "data/c");
        await (
            change switch
            {
                "renamed" => Pool.RenameAsync("c", "old"),
                "removed" => Pool.RemoveAsync("c", force: true),
                "restored" => Pool.Snapshots.RestoreAsync("c", "s", force: true),
                "fenced" => Pool.FenceAsync("c", "host"),
                _ => (Task)Pool.Snapshots.RemoveAsync("c", ["s"], force: true),
            }
        );
        if (change is "renamed" or "removed")
        {
            await Pool.CreateAsync("c", Size);
        }

        if (change is "snapshot replaced")
        {
            await Pool.Snapshots.CreateAsync("c", "s");
        }

        VolumeException error = await Assert.ThrowsAsync<VolumeException>(() => ReconnectAsync(binding));
        ErrorAssert.Is(ErrorCode.VolumeInvalidated, error, "restart this client");
    }

    [Fact]
    public async Task A_client_needs_access_to_the_ancestors_of_a_clone_for_as_long_as_it_reads_them()
    {
        await Pool.Clones.CreateAsync(
            "c",
            (await Pool.Snapshots.CreateAsync("c")).Label,
            "loot",
            await VolumePool.OpenAsync(_world.Client, "other")
        );
        const string Partial = "profile volumes pool=other, profile volumes-read-only pool=data volume=c";
        ClientPermissions caller = AddCaller(Partial + ", profile volumes-read-only pool=data volume=v");
        Export export = await OpenAsync("other/loot", caller);
        Assert.Equal(7, await ReadLastByteAsync(export));

        _world.Execute(
            new Command
            {
                AuthCaps = new()
                {
                    Entity = caller.Entity,
                    Caps = new() { Osd = Partial },
                    Confirm = true,
                },
            }
        );
        Assert.False(_exports.IsAuthorized(export.Volume, caller));
        await Assert.ThrowsAsync<ExportException>(() => OpenAsync("other/loot", caller));
    }

    [Theory]
    [InlineData("profile volumes pool=other")]
    [InlineData("profile volumes pool=data volume=c")]
    public async Task A_client_without_access_does_not_learn_what_exists(string profile)
    {
        ClientPermissions caller = AddCaller(profile);
        HashSet<string> answers = [];
        foreach (string name in new[] { "data/v", "data/absent", "data/v@s", "data/v@absent", "absent/v" })
        {
            ExportException error = await Assert.ThrowsAsync<ExportException>(() =>
                _exports.GetExportInfoAsync(name, caller, false, null, default)
            );
            answers.Add($"{error.Reply}: {error.Message.Replace(name, "", StringComparison.Ordinal)}");
        }

        Assert.Single(answers);
        Assert.DoesNotContain(
            "data/v",
            (await _exports.ListAsync(caller, default).ToListAsync()).SelectMany(static page => page)
        );
    }

    [Fact]
    public async Task A_long_list_arrives_in_pages_and_a_client_that_stops_reading_does_not_block_others()
    {
        await Pool.UpdateAsync(
            "v",
            new() { Labels = Enumerable.Range(0, 32).ToDictionary(static i => $"{i}", _ => new string('x', 255)) }
        );
        await Task.WhenAll(Enumerable.Range(0, 48).Select(i => Pool.Clones.CreateAsync("v", "s", $"c{i}")));
        await OpenAsync("data/v"); // The server's client connects on first use.
        await using IAsyncEnumerator<string[]> stalled = _exports.ListAsync(null, default).GetAsyncEnumerator();
        Assert.True(await stalled.MoveNextAsync());
        Assert.InRange(stalled.Current.Length, 1, 49);

        List<string[]> pages = await _exports.ListAsync(null, default).ToListAsync().AsTask().WaitAsync(Hang.Limit);
        Assert.Equal(50, pages.SelectMany(static page => page).Distinct().Count());
    }

    private static async Task<int> ReadLastByteAsync(Export export)
    {
        byte[] last = [0xff];
        await export.Volume.ReadAsync(export.Volume.Size - 1, last).AsTask().WaitAsync(Hang.Limit);
        return last[0];
    }

    private ExportManager StartServer() =>
        new(
            _world.AddClient(),
            [],
            isReadOnly: false,
            isShared: false,
            "here",
            new LocalWriterRegistry(),
            NullLogger.Instance
        );

    private Task<Export> OpenAsync(string name, ClientPermissions? caller = null, bool isNewClient = true) =>
        _exports.OpenAsync(name, caller, () => isNewClient, null, default).WaitAsync(Hang.Limit);

    private ReconnectRegistry OpenRegistry() =>
        _exports.WriterAdmissionPolicy.OpenRegistry(Path.Combine(_directory.FullName, "socket"), NullLogger.Instance);

    private Task RecordWriterAsync(Export export, string name)
    {
        OpenRegistry()
            .Add(
                export.Bind(ClientProcess.Identify(Environment.ProcessId)!.Value, name) with
                {
                    Role = ClientRole.Writer,
                }
            );
        return export.Volume.AcquireLockAsync().WaitAsync(Hang.Limit);
    }

    private async Task<ExportBinding> ConnectAsync(string name) => (await OpenAsync(name)).Bind(default, name);

    /// <summary>The monitors' check is bypassed, as it is after a new client has come and gone.</summary>
    private Task<Export> ReconnectAsync(ExportBinding binding) =>
        StartServer().OpenAsync(binding.Name, null, static () => true, binding, default).WaitAsync(Hang.Limit);

    private ClientPermissions AddCaller(string osdCaps)
    {
        AuthAdd add = new()
        {
            Entity = "client.host1",
            Caps = new Capabilities { Osd = osdCaps },
        };
        Assert.Equal(CommandStatus.Ok, _world.Execute(new Command { AuthAdd = add }).Status);
        return new ClientPermissions(add.Entity);
    }
}
