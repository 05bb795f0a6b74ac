using System.Diagnostics;

namespace Cairn.Cluster.Tests.Volumes;

/// <summary>
/// A volume as a virtual machine sees it: through QEMU's own client, which reconnects after losing its server and
/// resends unanswered requests.
/// </summary>
public sealed class VirtualDisk : IAsyncDisposable
{
    private readonly Process _qemu;

    private VirtualDisk(Process qemu, string uri)
    {
        _qemu = qemu;
        Uri = uri;
    }

    /// <summary>The URI through which the test acts as the virtual machine.</summary>
    public string Uri { get; }

    public static async Task<VirtualDisk> StartAsync(VolumeCluster volumes, string volume)
    {
        string socket = Path.Combine(volumes.DataDirectory, $"{volume}.qemu");
        Process qemu = VolumeCluster.Start(
            "qemu-storage-daemon",
            "--blockdev",
            $"driver=nbd,node-name=n,server.type=unix,server.path={volumes.Socket},export=vms/{volume},reconnect-delay=600",
            "--nbd-server",
            $"addr.type=unix,addr.path={socket}",
            "--export",
            "type=nbd,id=e,node-name=n,name=v,writable=on"
        );
        await VolumeCluster.WaitForSocketAsync(socket);
        return new VirtualDisk(qemu, $"nbd+unix:///v?socket={socket}");
    }

    public async ValueTask DisposeAsync()
    {
        _qemu.Kill();
        await _qemu.WaitForExitAsync();
        _qemu.Dispose();
    }
}
