using Cairn.Maps.Auth;
using Cairn.Nbd.Serving;
using Cairn.Volumes;

namespace Cairn.Nbd.Tests.Serving;

/// <summary>Tests guests that return from another address or to another endpoint.</summary>
public sealed class GuestOriginTests : IAsyncLifetime
{
    private const string Unnamed = "data/v";
    private const string Named = "data/v:guest=vm";
    private const int Size = 128 << 10;

    private readonly VolumeTestContext _world = new();
    private TestServer _server = null!;

    public static MatrixTheoryData<string, string> Changes => new([Unnamed, Named], ["socket", "server", "address"]);

    public async ValueTask InitializeAsync()
    {
        await using Volume volume = await _world.CreateAsync(Size);
        _server = new TestServer(_world);
    }

    public async ValueTask DisposeAsync()
    {
        await _server.DisposeAsync();
        await _world.DisposeAsync();
    }

    [Theory]
    [MemberData(nameof(Changes))]
    public async Task A_fenced_guest_stays_fenced_until_it_takes_a_new_name(string name, string change)
    {
        (NbdPeer before, NbdPeer after) = GetPeers(change);
        await _server.OpenAndWriteAsync(name, before);
        await _world.TakeOverAsync();

        await FailsAsync(ErrorCode.VolumeFenced, _server.OpenAndWriteAsync(name, after));
        await _server.OpenAndWriteAsync("data/v:guest=new", after);
    }

    [Theory]
    [MemberData(nameof(Changes))]
    public async Task A_guest_does_not_get_another_volume_of_the_same_name(string name, string change)
    {
        (NbdPeer before, NbdPeer after) = GetPeers(change);
        await _server.OpenAsync(name, before);
        await _server.RestartSlowlyAsync();
        await _world.Pool.RemoveAsync("v");
        await _world.Pool.CreateAsync("v", Size);

        await FailsAsync(ErrorCode.VolumeInvalidated, _server.OpenAsync(name, after));
    }

    [Theory]
    [InlineData("local host")]
    [InlineData("remote host")]
    public async Task A_fenced_guest_can_be_restarted_on_another_host_under_the_same_name(string change)
    {
        (NbdPeer failed, NbdPeer replacement) = GetPeers(change);
        await _server.OpenAndWriteAsync(Named, failed);
        await _world.TakeOverAsync();

        await _server.OpenAndWriteAsync(Named, replacement);
    }

    [Theory]
    [InlineData(Unnamed)]
    [InlineData(Named)]
    public async Task A_guest_can_migrate_reconnect_and_migrate_back_with_one_certificate(string name)
    {
        (NbdPeer first, NbdPeer second) = GetPeers("address");
        Export source = await _server.OpenAndWriteAsync(name, first);
        await _server.OpenAndWriteAsync(name, second);
        await _server.OpenAndWriteAsync(name, second);
        await _server.Guests.DisconnectAsync(source);

        await _server.OpenAndWriteAsync(name, first);
    }

    private static (NbdPeer Before, NbdPeer After) GetPeers(string change)
    {
        NbdPeer certified = Remote with { Caller = new ClientPermissions(ClientCaps.Administrator) };
        return change switch
        {
            "socket" => (Local(1), Local(1) with { Endpoint = "there" }),
            "server" => (Remote, Remote with { Endpoint = "there" }),
            "address" => (certified, certified with { Address = "10.0.0.2" }),
            "local host" => (Local(1), Local(1) with { Endpoint = "there", LocalHost = "other" }),
            _ => (Remote, Remote with { Address = "10.0.0.2" }),
        };
    }
}
