using Cairn.Client;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Serving;
using Cairn.Volumes;

namespace Cairn.Simulation.Attachments;

/// <summary>
/// A block device. Each new server of its host resumes it at once, by the ID that the kernel has kept.
/// </summary>
internal sealed class SimDevice(NbdHost host) : IServedDisk
{
    /// <summary>What the kernel knows about the device, or null unless it is attached.</summary>
    private DeviceBackendId? _backend;

    /// <summary>The device's volume in the host's newest server.</summary>
    private Task<Export> _export = null!;

    /// <param name="lockAsync">Asks for the lock of the volume that the server has opened.</param>
    public async Task AttachAsync(string name, Func<Volume, Task> lockAsync)
    {
        SimNbdServer server = host.Server;
        host.Device = this;
        try
        {
            await server.CallAsync(() => OpenAndLockAsync(server.Devices, name, lockAsync));
        }
        catch
        {
            host.Device = null;
            throw;
        }
    }

    public void ResumeIn(SimNbdServer server)
    {
        DeviceBackendId? backend = _backend;
        if (backend is not null)
        {
            server.Process.Run(() => _export = ResumeAsync(server, backend));
        }
    }

    public Task SendAsync(Func<Export, Task> request) =>
        host.Server.CallAsync(async () =>
        {
            Export export = await _export;
            if (export.Volume.Lost.IsCompleted)
            {
                throw await export.Volume.ExclusiveLock.GetLossErrorAsync();
            }

            await request(export);
        });

    public async Task CloseAsync()
    {
        SimNbdServer server = host.Server;
        _backend = null;
        try
        {
            await server.CallAsync(async () => await server.Devices.CloseAsync(await _export));
        }
        catch (Exception e) when (e is ConnectionBrokenException or VolumeNotFoundException)
        {
            // No server has the volume open, so the device's attachment stays behind.
        }

        host.Device = null;
    }

    private static async Task<Export> ResumeAsync(SimNbdServer server, DeviceBackendId backend)
    {
        while (true)
        {
            try
            {
                return await server.Devices.ResumeAsync(backend, CancellationToken.None);
            }
            catch (CairnException e) when (e is not VolumeNotFoundException)
            {
                await server.Process.DelayAsync(SimNbdServer.RetryDelayUs);
            }
        }
    }

    private async Task OpenAndLockAsync(DeviceVolumeProvider volumes, string name, Func<Volume, Task> lockAsync)
    {
        ExportRequest request = await volumes.FindAsync(name, isReadOnly: false, guest: null, CancellationToken.None);
        Export export = await volumes.OpenAsync(request, CancellationToken.None);
        try
        {
            await lockAsync(export.Volume);
        }
        catch (CairnException)
        {
            await volumes.CloseAsync(export);
            throw;
        }

        _backend = new DeviceBackendId(name, request.Info.Identity.Pool, request.Info.Identity.Id, IsReadOnly: false);
        _export = Task.FromResult(export);
    }
}
