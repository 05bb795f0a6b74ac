using Cairn.Client;
using Cairn.Maps.Wire;
using Cairn.Nbd.Serving;
using Cairn.Simulation.Randomness;
using Cairn.Volumes;
using ClientProcess = Cairn.Simulation.Clients.ClientProcess;

namespace Cairn.Simulation.Attachments;

/// <summary>
/// A guest's NBD client. It notices a restart of its server only at its next request, and then reconnects by name. A
/// remote client also loses connections, which its server may consider open for a long time.
/// </summary>
/// <param name="path">The POOL/NAME that the disk had when the guest started.</param>
/// <param name="instance">Distinguishes the processes between which one guest migrates.</param>
internal sealed class SimNbdClient(
    AttachmentWorld world,
    SeededRandom random,
    ClientProcess guest,
    GuestKind kind,
    string path,
    int instance
) : IServedDisk
{
    private readonly NbdHost _host = random.Pick(world.Hosts);
    private readonly string _guestName = $"vm{guest.Number}";
    private readonly string _name = $"vm{guest.Number}-{instance}";
    private readonly double _lossShare = kind == GuestKind.Process ? 0 : random.Pick([0, 0.1, 0.3]);
    private Connection? _connection;

    /// <summary>What follows the guest name in the export name.</summary>
    public string Options { get; init; } = "";

    private bool IsRemote => kind != GuestKind.Process;

    private string ExportName => AddGuestName(path) + Options;

    private NbdPeer Peer => new(_host.Name, Address: _name) { Process = IsRemote ? null : _name, IsRemote = IsRemote };

    public async Task SendAsync(Func<Export, Task> request)
    {
        if (_connection is null || !_connection.Server.Process.IsRunning)
        {
            world.Takeovers.Register(Peer.IdentifyFor(_host.Server.Exports.Resolver.ParseName(ExportName)), guest);
            await MaybeProbeAsync();
            await ConnectAsync();
        }

        Connection connection = _connection!;
        Task reply = connection.Server.CallAsync(() => request(connection.Export));
        if (!world.IsOver && random.NextBool(_lossShare))
        {
            await guest.DelayAsync(random.NextInRange(0, 50_000));
            LoseConnection(connection, reply);
            if (!reply.IsCompleted)
            {
                throw new ConnectionBrokenException();
            }
        }

        await reply;
    }

    public Task CloseAsync()
    {
        _host.Processes.Remove(_name);
        Connection? connection = _connection;
        connection?.Server.Process.Start(() => connection.Server.Exports.Guests.DisconnectAsync(connection.Export));
        return Task.CompletedTask;
    }

    private static bool IsTemporary(CairnException error) =>
        error.Status is CairnStatus.Unreachable or CairnStatus.TimedOut or CairnStatus.OutcomeUnknown
        || error is VolumeException { Reason: ErrorCode.VolumeBusy or ErrorCode.VolumeMoved };

    private string AddGuestName(string volume) => kind == GuestKind.Named ? $"{volume}:guest={_guestName}" : volume;

    /// <summary>
    /// While a remote guest is absent, a tool such as qemu-img may inspect its disk. The server cannot distinguish the
    /// two, and must not forget the guest when the tool disconnects, even if the tool uses the disk's newer name.
    /// </summary>
    private async Task MaybeProbeAsync()
    {
        if (!IsRemote || !random.NextBool(0.4))
        {
            return;
        }

        string currentName = world.FindCopy(world.ActivePool)?.Record.Name ?? AttachmentWorld.Disk;
        string inspected = AddGuestName(random.NextBool(0.7) ? $"{world.ActivePool}/{currentName}" : path);
        SimNbdServer server = _host.Server;
        try
        {
            await server.CallAsync(async () =>
            {
                Export export = await server.Exports.OpenAsync(inspected, Peer, CancellationToken.None);
                await server.Exports.Guests.DisconnectAsync(export);
            });
            world.Record(guest, "disk inspected");
        }
        catch (CairnException e)
        {
            world.RecordFailure(guest, "inspection", e);
        }
    }

    private async Task ConnectAsync()
    {
        SimNbdServer server = _host.Server;
        if (!IsRemote)
        {
            _host.Processes.Add(_name);
        }

        try
        {
            await server.CallAsync(async () =>
            {
                Export export = await server.Exports.OpenAsync(ExportName, Peer, CancellationToken.None);
                _connection = new Connection(server, export);
            });
        }
        catch (CairnException e) when (IsTemporary(e))
        {
            world.RecordFailure(guest, "handshake", e);
            throw new ConnectionBrokenException();
        }
    }

    /// <summary>
    /// The server ends the connection when it has noticed the loss and has finished the last request.
    /// </summary>
    private void LoseConnection(Connection connection, Task lastRequest)
    {
        bool isHalfOpen = random.NextBool(0.5);
        long unnoticedUs = isHalfOpen ? random.NextInRange(0, 15_000_000) : 0;
        world.Record(guest, isHalfOpen ? "connection half-open" : "connection interrupted");
        _connection = null;

        SimNbdServer server = connection.Server;
        server.Process.Start(async () =>
        {
            await server.Process.DelayAsync(unnoticedUs);
            await Task.WhenAny(lastRequest);
            await server.Exports.Guests.InterruptAsync(connection.Export);
        });
    }

    private sealed record Connection(SimNbdServer Server, Export Export);
}
