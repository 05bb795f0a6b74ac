using System.Collections.Concurrent;
using Cairn.Client;
using Cairn.Nbd.Serving;
using Cairn.Volumes;

namespace Cairn.Nbd.Devices;

/// <summary>
/// Serves the volumes that are attached as disks of this host. The kernel keeps the list of devices, even after the process that created
/// them is gone. This class tracks what serves each of them.
/// </summary>
/// <param name="ended">Marks the devices that were detached but are still in use.</param>
/// <param name="lost">Marks the devices whose volume was taken over by another host.</param>
/// <param name="cluster">Completes when the cluster has answered. Work that needs no cluster does not wait for it.</param>
internal sealed class AttachedDevices(
    DeviceHosting host, DeviceLinks links, DeviceMarks ended, DeviceMarks lost, Task<IHostCluster> cluster)
{
    private static readonly TimeSpan s_interval = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan s_retry = TimeSpan.FromSeconds(5);

    /// <summary>The same limit as for other clients. The kernel resends unanswered requests to the next process.</summary>
    private static readonly TimeSpan s_stopMax = TimeSpan.FromSeconds(8);

    private readonly SemaphoreSlim _making = new(1, 1);
    private readonly ConcurrentDictionary<int, AttachedDevice> _served = [];
    private readonly Dictionary<string, Task> _resuming = [];

    /// <summary>Resumes the devices of the previous process. Call this first, and only once.</summary>
    public void Start()
    {
        foreach ((int number, DeviceBackend backend) in FindAll())
        {
            // Lost and detached disks write nothing more. All others must be registered before the first client connects.
            if (backend.WritesAlone && !lost.Contains(number) && !ended.Contains(number))
            {
                host.Writers.TryAddDisk(backend, backend.Id);
            }

            _resuming[backend.Id] = ResumeAsync(number, backend);
        }

        _ = WatchSizesAsync();
    }

    public IReadOnlyList<AttachedState> List() => [.. FindAll().OrderBy(static d => d.Number).Select(d => StateOf(d.Number, d.Backend))];

    /// <summary>Attaches a volume as a disk. One that is attached already stays as it is.</summary>
    /// <param name="volume">The volume, in the form of an export name.</param>
    /// <param name="take">Attach it even if another process writes it.</param>
    /// <exception cref="AttachException">The volume can't be attached.</exception>
    /// <exception cref="IOException">The kernel refuses.</exception>
    public async Task<AttachedState> AttachAsync(string volume, bool isReadOnly, bool take, CancellationToken cancellationToken)
    {
        IHostCluster volumes = await cluster.WaitAsync(cancellationToken).ConfigureAwait(false);
        Export? export = await volumes.OpenAsync(volume, cancellationToken).ConfigureAwait(false);
        DeviceBackend backend = new(
            export.Volume.Info.ToString(), export.Pool, export.Volume.Info.Id, isReadOnly, export.Volume.IsShared);
        try
        {
            Task resumed = _resuming.GetValueOrDefault(export.Volume.Info.Id) ?? Task.CompletedTask;
            await resumed.WaitAsync(cancellationToken).ConfigureAwait(false);
            if (Find(export.Volume.Info.Id) is { IsLost: true } before)
            {
                throw new AttachException(ErrorCode.VolumeFenced, $"{volume} {before.Trouble}");
            }

            if (backend.WritesAlone && !host.Writers.TryAddDisk(backend, backend.Id))
            {
                throw new AttachException(
                    ErrorCode.VolumeInUse, $"{volume} is written by a program of this host, over NBD: end that first");
            }

            if (!isReadOnly && await volumes.TryTakeAsync(export, take, cancellationToken).ConfigureAwait(false) is { } other)
            {
                throw new AttachException(ErrorCode.VolumeInUse, $"{volume} {other}: detach it there, or take it with --take");
            }

            await _making.WaitAsync(cancellationToken).ConfigureAwait(false);
            try
            {
                AttachedDevice? device = Find(export.Volume.Info.Id);
                if (device is null)
                {
                    // The marks of an earlier device with the same number are removed below.
                    device = await AttachedDevice.ConnectAsync(host, backend, export).ConfigureAwait(false);
                    export = null; // The device owns it now.
                    ended.Remove(device.Number);
                    lost.Remove(device.Number);
                    Serve(volumes, device);
                    host.Logger.DeviceMade(device.Number, volume);
                }
                else if (device.Backend.IsReadOnly != isReadOnly)
                {
                    string known = isReadOnly ? "to be written" : "read-only";
                    throw new AttachException(ErrorCode.VolumeAttached, $"{volume} is attached already, {known}: detach it first");
                }

                await links.AddAsync(device.Number, device.Backend).ConfigureAwait(false);
                return StateOf(device.Number, device.Backend);
            }
            finally
            {
                _making.Release();
            }
        }
        finally
        {
            if (export is not null)
            {
                host.Writers.RemoveDisk(backend);
                await volumes.CloseAsync(export).ConfigureAwait(false);
            }
        }
    }

    /// <summary>Detaches a disk.</summary>
    /// <param name="volume">The volume's name when it was attached, or its current name.</param>
    /// <param name="force">Even if it is in use. Then nothing here waits for the cluster.</param>
    /// <exception cref="AttachException">It is not attached, or in use.</exception>
    /// <exception cref="IOException">The kernel refuses.</exception>
    public async Task DetachAsync(string volume, bool force)
    {
        volume = ExportName.Parse(volume)?.ToString() ?? volume;
        (int Number, DeviceBackend Backend)[] all = [.. FindAll().Where(d => !ended.Contains(d.Number))];
        (int number, DeviceBackend? backend) = Array.Find(all, d => d.Backend.Volume == volume) is { Backend: not null } known
            ? known
            : Array.Find(all, d => _served.GetValueOrDefault(d.Number)?.Volume == volume);
        if (backend is null)
        {
            throw new AttachException(ErrorCode.VolumeNotAttached, $"{volume} is not attached to this host");
        }

        AttachedDevice? device;
        // If another process has taken the volume, pending data can't be written any more.
        bool writesRest = _served.GetValueOrDefault(number) is not { IsLost: true };
        using (force ? null : await AttachedDevice.RunBlockingAsync(() => host.Driver.Claim(number, writesRest)).ConfigureAwait(false)
            ?? throw new AttachException(ErrorCode.VolumeMounted, $"{volume} is in use: unmount {links.PathOf(backend)} first"))
        {
            ended.Add(number);
            // Close our end of the socket first. The kernel may be waiting for room in it, and would wait for ever.
            if (_served.TryRemove(number, out device))
            {
                device.End();
            }

            await AttachedDevice.RunBlockingAsync(() => host.Driver.Disconnect(number)).ConfigureAwait(false);
        }

        links.Remove(number, backend);
        host.Logger.DeviceEnded(number, volume);
        if (!force && device is not null)
        {
            // Otherwise a host that is shutting down could be gone before the cluster learns that it no longer writes the volume.
            await device.Closed.WaitAsync(s_stopMax, host.Time, CancellationToken.None)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>While the process stops, waits a limited time until the kernel's requests are answered. The devices stay.</summary>
    public async Task WhenStoppedAsync()
    {
        Task all = Task.WhenAll(_served.Values.Select(static d => d.Ended));
        await all.WaitAsync(s_stopMax, host.Time, CancellationToken.None).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private AttachedDevice? Find(string id) => _served.Values.FirstOrDefault(d => d.Backend.Id == id);

    private AttachedState StateOf(int number, DeviceBackend backend)
    {
        AttachedDevice? device = _served.GetValueOrDefault(number);
        string unserved = ended.Contains(number) ? "ended by force, and still in use: unmount it" : "waits for the cluster";
        ErrorCode? code = device is not null ? device.Code : ended.Contains(number) ? ErrorCode.VolumeMounted : ErrorCode.Unavailable;
        return new AttachedState(number, backend, links.PathOf(backend), device?.Size ?? 0, device?.Trouble ?? unserved, code);
    }

    private IEnumerable<(int Number, DeviceBackend Backend)> FindAll()
    {
        foreach ((int number, string text) in host.Driver.FindAll())
        {
            if (DeviceBackend.Parse(text) is { } backend)
            {
                yield return (number, backend);
            }
        }
    }

    /// <summary>Returns when the device is being served, or no longer exists.</summary>
    private async Task ResumeAsync(int number, DeviceBackend backend)
    {
        try
        {
            while (!await TryResumeAsync(number, backend).ConfigureAwait(false))
            {
                await Task.Delay(s_retry, host.Time, host.Stopping).ConfigureAwait(false);
            }

            if (!ReferenceEquals(_served.GetValueOrDefault(number)?.Backend, backend))
            {
                host.Writers.RemoveDisk(backend);
            }
        }
        catch (OperationCanceledException)
        {
            // The next process resumes the device.
        }
    }

    /// <returns>False if it has to be tried again.</returns>
    private async Task<bool> TryResumeAsync(int number, DeviceBackend backend)
    {
        try
        {
            if (host.Driver.FindAll().GetValueOrDefault(number) != backend.ToString())
            {
                return true; // By now the number may be another volume's.
            }

            if (ended.Contains(number))
            {
                // The previous process may have died before it disconnected the device.
                await AttachedDevice.RunBlockingAsync(() => host.Driver.Disconnect(number)).ConfigureAwait(false);
                links.Remove(number, backend);
                return true;
            }

            IHostCluster volumes = await cluster.WaitAsync(host.Stopping).ConfigureAwait(false);
            Export export = await volumes.OpenAsync(backend, host.Stopping).ConfigureAwait(false);
            string? loss = lost.Contains(number) ? "was taken over by another process"
                : backend.IsReadOnly ? null
                : await GoOnAsync(volumes, export).ConfigureAwait(false);
            Serve(volumes, AttachedDevice.Resume(host, number, backend, export, loss));
        }
        catch (VolumeNotFoundException e)
        {
            // The volume was removed after it was lost, or while it was only read. Nothing will answer the disk's users any more, and they
            // need errors to let go of it.
            host.Logger.DeviceTrouble(number, backend.Volume, e.Message);
            ended.Add(number);
            return await TryResumeAsync(number, backend).ConfigureAwait(false);
        }
        catch (Exception e) when (e is IOException or CairnException or ExportException)
        {
            host.Logger.DeviceTrouble(number, backend.Volume, e.Message);
            return false;
        }

        await links.AddAsync(number, backend).ConfigureAwait(false);
        host.Logger.DeviceResumed(number, backend.Volume);
        return true;
    }

    /// <summary>Takes over the volume from the previous process. If that throws, the export is closed.</summary>
    /// <returns>Why the volume is lost, or null if it is not.</returns>
    private async Task<string?> GoOnAsync(IHostCluster volumes, Export export)
    {
        try
        {
            return await volumes.TryGoOnAsync(export, host.Stopping).ConfigureAwait(false);
        }
        catch
        {
            await volumes.CloseAsync(export).ConfigureAwait(false);
            throw;
        }
    }

    private void Serve(IHostCluster volumes, AttachedDevice device)
    {
        _served[device.Number] = device;
        _ = MarkLossAsync();
        device.Closed = CloseAsync();

        async Task MarkLossAsync()
        {
            await (device.IsLost ? Task.CompletedTask : Task.WhenAny(device.Export.Volume.Lost, device.Ended)).ConfigureAwait(false);
            if (device.IsLost)
            {
                lost.Add(device.Number);
                host.Writers.RemoveDisk(device.Backend);
            }
        }

        async Task CloseAsync()
        {
            await device.Ended.ConfigureAwait(false);
            // When this process stops, the volume stays ours: no other host is to get it before the next process is there.
            if (!host.Stopping.IsCancellationRequested)
            {
                _served.TryRemove(new(device.Number, device));
                host.Writers.RemoveDisk(device.Backend);
                await volumes.CloseAsync(device.Export).ConfigureAwait(false);
            }
        }
    }

    private async Task WatchSizesAsync()
    {
        using PeriodicTimer timer = new(s_interval, host.Time);
        try
        {
            while (await timer.WaitForNextTickAsync(host.Stopping).ConfigureAwait(false))
            {
                await Task.WhenAll(_served.Values.Select(static d => d.ResizeAsync())).ConfigureAwait(false);
            }
        }
        catch (OperationCanceledException)
        {
            // The process stops.
        }
    }
}

/// <summary>A disk as it is now.</summary>
/// <param name="Size">0: not known yet.</param>
/// <param name="Trouble">Empty: it works.</param>
internal sealed record AttachedState(int Number, DeviceBackend Backend, string Path, long Size, string Trouble, ErrorCode? Code);
