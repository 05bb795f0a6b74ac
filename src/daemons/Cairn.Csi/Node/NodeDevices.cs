using System.Text;
using Cairn.Csi.Controller;
using Cairn.Csi.Wire;
using Cairn.Volumes;
using Grpc.Core;

namespace Cairn.Csi.Node;

/// <summary>
/// Attaches, finds and detaches the block devices of this node's volumes. It stores nothing: each method asks cairn-nbd
/// which devices exist, so an interrupted call can be repeated.
/// </summary>
/// <param name="client">The name of this node's client.</param>
internal sealed class NodeDevices(string client, ClusterVolumes cluster, VolumeAttacher attacher, TimeProvider time)
{
    private const string PassphraseKey = "passphrase";

    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(100);

    /// <summary>
    /// Returns the volume's device, or null if it is not attached. The devices of its snapshots are ignored.
    /// </summary>
    public async Task<VolumeAttachment?> FindAsync(CsiId id, CancellationToken token)
    {
        IReadOnlyList<VolumeAttachment> devices = await attacher.ListAsync(token);
        return devices.FirstOrDefault(device => device.Id == id.Volume && !IsSnapshot(device));
    }

    /// <summary>
    /// Returns a block device for the volume, unlocked if the volume is encrypted. The publication is the controller's
    /// grant to this node, and determines whether the device is read-only or shared.
    /// </summary>
    public async Task<VolumeAttachment> AttachAsync(
        CsiId id,
        VolumePool pool,
        VolumeInfo volume,
        VolumePublication publication,
        NodeStageVolumeRequest request,
        CancellationToken token
    )
    {
        VolumeAttachment? existing = await KeepOrDetachExistingAsync(id, publication, request.StagingTargetPath, token);

        // The attacher returns an existing device unchanged, so one that is already unlocked needs no passphrase.
        bool isAlreadyUnlocked = existing?.Encrypted is not null;
        byte[]? passphrase = null;
        if (IsEncrypted(request, volume) && !isAlreadyUnlocked)
        {
            passphrase = GetPassphrase(request, volume);
            await EnsureLuksHeaderAsync(pool, volume, publication, passphrase, token);
        }

        VolumeAttachOptions options = new()
        {
            IsReadOnly = publication.IsReadOnly,
            IsShared = publication.HasSeveralWriters,
            Passphrase = passphrase,
        };
        VolumeAttachment device = await attacher.AttachAsync($"{volume}", options, token);

        // A volume is attached by its name, which may belong to another volume by now.
        if (device.Id != volume.Id)
        {
            throw Error(StatusCode.Aborted, $"volume {volume} has just been renamed");
        }

        return device;
    }

    /// <summary>
    /// Whether the volume is labeled as encrypted, or the request has a passphrase. Ignoring a passphrase would store
    /// plaintext for a tenant who expects otherwise.
    /// </summary>
    private static bool IsEncrypted(NodeStageVolumeRequest request, VolumeInfo volume)
    {
        return request.Secrets.Count > 0 || volume.Labels.ContainsKey(ControllerService.EncryptedLabel);
    }

    /// <summary>
    /// Unmounts the staging path and detaches the volume. It returns only when the device no longer exists, because the
    /// volume may be given to another node next.
    /// </summary>
    public async Task UnstageAsync(CsiId id, string stagingPath, CancellationToken token)
    {
        await Mount.RemoveAsync(stagingPath, token);

        VolumeAttachment? device = await FindAsync(id, token);
        if (device is not null && NeedsRemoval(device))
        {
            await RequireNotMountedAsync(device, token);
            await attacher.RemoveAsync(device, token);
        }

        while (await FindAsync(id, token) is not null)
        {
            await Task.Delay(PollInterval, time, token);
        }
    }

    /// <summary>Waits until a device has the new size of its volume, and returns the grown device.</summary>
    public async Task<VolumeAttachment> GrowAsync(
        CsiId id,
        VolumeAttachment device,
        long volumeSize,
        CancellationToken token
    )
    {
        // cairn-nbd learns the new size from its next heartbeat.
        while (GetUnderlyingSize(device) < volumeSize)
        {
            await Task.Delay(PollInterval, time, token);
            device = await FindAsync(id, token) ?? throw Refused("the volume has been detached");
        }

        return await VolumeAttacher.GrowAsync(device, token);
    }

    private static bool IsSnapshot(VolumeAttachment device) => device.Volume.Contains('@', StringComparison.Ordinal);

    private static bool IsFenced(VolumeAttachment device) =>
        device.ProblemCode == ErrorCode.VolumeFenced.GetName() || IsForciblyDetached(device);

    private static bool IsReusable(VolumeAttachment device, VolumePublication publication) =>
        device.IsReadOnly == publication.IsReadOnly && !IsFenced(device);

    /// <summary>
    /// Whether the volume has already been detached by force, and its device remains only while it is in use.
    /// </summary>
    private static bool IsForciblyDetached(VolumeAttachment device) =>
        device.ProblemCode == ErrorCode.VolumeMounted.GetName();

    /// <summary>A forcibly detached device needs no removal, unless it still has a LUKS mapping to close.</summary>
    private static bool NeedsRemoval(VolumeAttachment device) =>
        device.Encrypted is not null || !IsForciblyDetached(device);

    /// <summary>
    /// Returns the size of the NBD device, which includes the LUKS header if the volume is encrypted.
    /// </summary>
    private static long GetUnderlyingSize(VolumeAttachment device) => (device.Encrypted ?? device).Size;

    private static byte[] GetPassphrase(NodeStageVolumeRequest request, VolumeInfo volume)
    {
        if (!request.Secrets.TryGetValue(PassphraseKey, out string? passphrase))
        {
            throw Invalid(
                $"volume {volume} needs a Secret with the key '{PassphraseKey}'; "
                    + "its storage class must name that as both the node stage secret and the node publish secret"
            );
        }

        return Encoding.UTF8.GetBytes(passphrase);
    }

    /// <summary>Throws if the device is still mounted anywhere on this node.</summary>
    private static async Task RequireNotMountedAsync(VolumeAttachment device, CancellationToken token)
    {
        // A bind mount of a device node does not keep the device open, and would give its pod the next volume with
        // that number. The kubelet keeps it open with a loop device, but only while it knows of the pod.
        int mountCount = await Mount.CountAsync(device.Device, token);
        if (mountCount > 0)
        {
            throw Refused($"volume {device.Volume} is still used by a pod on this node");
        }
    }

    /// <summary>Writes a LUKS header to a new volume. One that has a header or is read-only is left as it is.</summary>
    private static async Task EnsureLuksHeaderAsync(
        VolumePool pool,
        VolumeInfo volume,
        VolumePublication publication,
        byte[] passphrase,
        CancellationToken token
    )
    {
        if (publication.IsReadOnly)
        {
            return;
        }

        await using Volumes.Volume content = await OpenForWritingAsync(pool, volume, publication, token);
        await content.FormatLuksAsync(passphrase, token);
    }

    private static Task<Volumes.Volume> OpenForWritingAsync(
        VolumePool pool,
        VolumeInfo volume,
        VolumePublication publication,
        CancellationToken token
    )
    {
        if (publication.HasSeveralWriters)
        {
            return pool.OpenSharedAsync(volume, token);
        }

        return pool.OpenAsync(volume, readOnly: false, token);
    }

    /// <summary>
    /// Returns the volume's existing device if it can be reused. One that has been fenced or has another mode is
    /// detached, and the result is then null.
    /// </summary>
    private async Task<VolumeAttachment?> KeepOrDetachExistingAsync(
        CsiId id,
        VolumePublication publication,
        string stagingPath,
        CancellationToken token
    )
    {
        VolumeAttachment? existing = await FindSettledAsync(id, token);
        if (existing is null || IsReusable(existing, publication))
        {
            return existing;
        }

        await UnstageAsync(id, stagingPath, token);
        return null;
    }

    /// <summary>
    /// Returns the volume's device, or null. If the monitors do not list this node as a user of the volume, it first
    /// waits until cairn-nbd has found out whether the device has been fenced.
    /// </summary>
    private async Task<VolumeAttachment?> FindSettledAsync(CsiId id, CancellationToken token)
    {
        while (true)
        {
            VolumeAttachment? device = await FindAsync(id, token);
            if (device is null || IsFenced(device))
            {
                return device;
            }

            (_, VolumeInfo volume) = await cluster.GetAsync(id, token);
            bool isThisNodeListed = volume.Users.Any(user => user.Entity == client);
            if (isThisNodeListed)
            {
                return device;
            }

            await Task.Delay(PollInterval, time, token);
        }
    }
}
