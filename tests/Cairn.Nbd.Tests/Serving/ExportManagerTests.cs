using Cairn.Client;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Nbd.Serving;
using Cairn.Volumes;

namespace Cairn.Nbd.Tests.Serving;

/// <summary>The volume "data/c" is a clone of "data/v@s", which is filled with sevens.</summary>
public sealed class ExportManagerTests : IAsyncLifetime
{
    private const int Size = 128 << 10;

    private readonly VolumeTestContext _world = new();
    private TestServer _server = null!;
    private int _lastProcess = 100;

    public static MatrixTheoryData<string, GuestKind> ContentChanges =>
        new(
            ["renamed", "removed", "purged", "restored", "fenced"],
            [GuestKind.Process, GuestKind.Named, GuestKind.Unnamed]
        );

    private VolumePool Pool => _world.Pool;

    public async ValueTask InitializeAsync()
    {
        await using Volume volume = await _world.CreateAsync(Size);
        await volume.WriteAsync(0, Enumerable.Repeat((byte)7, Size).ToArray());
        await Pool.Snapshots.CreateAsync("v", "s");
        await Pool.Clones.CreateAsync("v", "s", "c");
        _server = new TestServer(_world);
    }

    public async ValueTask DisposeAsync()
    {
        await _server.DisposeAsync();
        await _world.DisposeAsync();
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

        // Real OSDs would reject the idle client's read, which causes this refresh.
        await idle.TryRefreshAsync();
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
        await Pool.UpdateAsync("v", new VolumeSettings { HasStrictLock = true });
        Export reader = await OpenAsync(first);
        Export writer = await OpenAsync(second);
        Assert.Equal((first != "data/v", second != "data/v"), (reader.Volume.IsShared, writer.Volume.IsShared));
        await writer.Volume.WriteAsync(Size - 1, new byte[] { 9 });
        Assert.Equal(9, await ReadLastByteAsync(reader));
        await FailsAsync(ErrorCode.VolumeInUse, WriteAsync(reader));

        await _server.Guests.DisconnectAsync(reader);
        Assert.Single(Pool.GetLockOwners(writer.Volume.Info));
        await writer.Volume.WriteAsync(0, new byte[1]);
    }

    [Fact]
    public async Task A_new_client_sees_neither_an_old_size_nor_what_was_cut_off()
    {
        await _server.OpenAsync("data/c", Local(1));
        await Pool.ResizeAsync("c", 2 * Size);
        Export secondConnection = await _server.OpenAsync("data/c", Local(1));
        Assert.Equal(2 * Size, ExportManager.Describe(secondConnection).Size);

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
        Export interrupted = await _server.OpenAsync("data/c", Local(1));
        await _server.Guests.InterruptAsync(interrupted);
        await FailsAsync(ErrorCode.VolumeInUse, Pool.RemoveAsync("c"));

        await _server.RestartAsync();
        Export resumed = await _server.OpenAsync("data/c", Local(1));
        Assert.Single((await Pool.GetAsync("c")).Users);
        await _server.Guests.DisconnectAsync(resumed);
        await Pool.RemoveAsync("c");
    }

    [Theory]
    [InlineData("data/v", GuestKind.Process)]
    [InlineData("data/v", GuestKind.Named)]
    [InlineData("data/v", GuestKind.Unnamed)]
    [InlineData("data/v@s", GuestKind.Process)]
    [InlineData("data/v@s", GuestKind.Named)]
    public async Task A_reconnecting_client_follows_its_volume_through_a_rename(string name, GuestKind kind)
    {
        Export before = await _server.OpenAsync(name, kind);
        await Pool.RenameAsync("v", "renamed");

        for (int restart = 0; restart < 2; restart++)
        {
            await _server.RestartSlowlyAsync();
            Export after = await _server.OpenAsync(name, kind);
            Assert.Equal(before.Volume.Info.Id, after.Volume.Info.Id);
            Assert.Equal(before.Volume.Info.SnapshotId, after.Volume.Info.SnapshotId);
        }

        await FailsAsync(ErrorCode.VolumeNotFound, OpenAsync(name));
    }

    [Fact]
    public async Task Only_an_interrupted_connection_of_a_local_client_is_resumed()
    {
        Export export = await _server.OpenAsync("data/v", Local(1));
        await Pool.RenameAsync("v", "renamed");
        await FailsAsync(ErrorCode.VolumeNotFound, _server.OpenAsync("data/v", Local(1)));

        await _server.Guests.InterruptAsync(export);
        Assert.Same(export, await _server.OpenAsync("data/v", Local(1)));

        await _server.Guests.DisconnectAsync(export);
        await FailsAsync(ErrorCode.VolumeNotFound, _server.OpenAsync("data/v", Local(1)));
    }

    [Theory]
    [MemberData(nameof(ContentChanges))]
    public async Task A_reconnecting_client_never_gets_other_content(string change, GuestKind kind)
    {
        await Pool.Snapshots.CreateAsync("c", "s");
        await _server.OpenAsync("data/c", kind);
        CairnClient firstServer = _server.Client;
        await _server.RestartAsync();
        await ChangeCloneAsync(change);
        if (change is "renamed" or "removed" or "purged")
        {
            await Pool.CreateAsync("c", Size);
        }

        // A new client is served, which does not erase what is known about the old one.
        Export ofNewClient = await OpenAsync("data/c");
        await _server.Guests.DisconnectAsync(ofNewClient);
        await FailsAsync(ErrorCode.VolumeInvalidated, _server.OpenAsync("data/c", kind), "restart this client");

        // Only a guest whose restart cannot be recognized is readmitted, and only once it no longer counts as open.
        _world.Expire(firstServer);
        await Pool.ReadmitAsync("c", confirm: true);
        if (kind == GuestKind.Process)
        {
            await FailsAsync(ErrorCode.VolumeInvalidated, _server.OpenAsync("data/c", kind));
        }
        else
        {
            await _server.OpenAndWriteAsync("data/c", kind);
        }
    }

    [Theory]
    [InlineData(GuestKind.Process)]
    [InlineData(GuestKind.Named)]
    public async Task A_reconnecting_client_never_gets_another_snapshot_of_the_same_name(GuestKind kind)
    {
        await Pool.Snapshots.CreateAsync("c", "s");
        await _server.OpenAsync("data/c@s", kind);
        await _server.RestartAsync();
        await Pool.Snapshots.RemoveAsync("c", ["s"], force: true);
        await Pool.Snapshots.CreateAsync("c", "s");

        await FailsAsync(ErrorCode.VolumeInvalidated, _server.OpenAsync("data/c@s", kind), "restart this client");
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
        Assert.False(_server.Exports.Resolver.IsAuthorized(export.Volume, caller));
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
                _server.Exports.GetExportInfoAsync(name, Remote with { Caller = caller }, false, default)
            );
            answers.Add($"{error.Reply}: {error.Message.Replace(name, "", StringComparison.Ordinal)}");
        }

        Assert.Single(answers);
        Assert.DoesNotContain(
            "data/v",
            (await _server.Exports.Resolver.ListAsync(caller, default).ToListAsync()).SelectMany(static page => page)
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
        await using IAsyncEnumerator<string[]> stalled = _server
            .Exports.Resolver.ListAsync(null, default)
            .GetAsyncEnumerator();
        Assert.True(await stalled.MoveNextAsync());
        Assert.InRange(stalled.Current.Length, 1, 49);

        List<string[]> pages = await _server
            .Exports.Resolver.ListAsync(null, default)
            .ToListAsync()
            .AsTask()
            .WaitAsync(Hang.Limit);
        Assert.Equal(50, pages.SelectMany(static page => page).Distinct().Count());
    }

    private static async Task<int> ReadLastByteAsync(Export export)
    {
        byte[] last = [0xff];
        await export.Volume.ReadAsync(export.Volume.Size - 1, last).AsTask().WaitAsync(Hang.Limit);
        return last[0];
    }

    /// <summary>Opens an export for a local process that has just been started.</summary>
    private Task<Export> OpenAsync(string name, ClientPermissions? caller = null)
    {
        _lastProcess++;
        return _server.OpenAsync(name, Local(_lastProcess) with { Caller = caller });
    }

    private Task ChangeCloneAsync(string change) =>
        change switch
        {
            "renamed" => Pool.RenameAsync("c", "old"),
            "removed" => Pool.RemoveAsync("c", force: true),
            "purged" => Pool.RemoveAsync("c", TimeSpan.Zero, force: true),
            "restored" => Pool.Snapshots.RestoreAsync("c", "s", force: true),
            _ => Pool.FenceAsync("c", "host"),
        };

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
