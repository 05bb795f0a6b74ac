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

    /// <param name="onOpened">Receives the volume that the server has opened, before that asks for the lock.</param>
    public async Task AttachAsync(string name, Guest? guest, bool takeOver, Action<Volume> onOpened)
    {
        SimNbdServer server = host.Server;
        host.Device = this;
        try
        {
            await server.CallAsync(() => OpenAndLockAsync(server.Devices, name, guest, takeOver, onOpened));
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

    private async Task OpenAndLockAsync(
        DeviceVolumeProvider volumes,
        string name,
        Guest? guest,
        bool takeOver,
        Action<Volume> onOpened
    )
    {
        ExportRequest request = await volumes.FindAsync(name, isReadOnly: false, guest, CancellationToken.None);
        Export export = await volumes.OpenAsync(request, CancellationToken.None);
        onOpened(export.Volume);
        try
        {
            await DeviceAdmission.AdmitAsync(export.Volume, guest, takeOver, isNewDevice: true);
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
