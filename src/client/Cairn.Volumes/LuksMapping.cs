using System.Globalization;
using Cairn.Linux;

namespace Cairn.Volumes;

/// <summary>Manages the dm-crypt device on an attached volume. The kernel is the only place that records it.</summary>
internal static class LuksMapping
{
    private const string Prefix = "cairn=";
    private const int MaxNameLength = 127;
    private const int SectorBytes = 512;

    /// <summary>
    /// Returns the attachment as its users see it: if the volume is unlocked, with the decrypted device.
    /// </summary>
    public static VolumeAttachment Resolve(VolumeAttachment attached)
    {
        try
        {
            foreach (
                string holder in Directory.GetDirectories(
                    $"/sys/class/block/{Path.GetFileName(attached.Device)}/holders"
                )
            )
            {
                if (
                    File.Exists($"{holder}/dm/name")
                    && File.ReadAllText($"{holder}/dm/name").TrimEnd() is var name
                    && name.StartsWith(Prefix, StringComparison.Ordinal)
                )
                {
                    long sectors = long.Parse(File.ReadAllText($"{holder}/size"), CultureInfo.InvariantCulture);
                    return attached with
                    {
                        Path = $"/dev/mapper/{name}",
                        Device = $"/dev/{Path.GetFileName(holder)}",
                        Size = sectors * SectorBytes,
                        Encrypted = attached,
                    };
                }
            }
        }
        catch (Exception e) when (e is DirectoryNotFoundException or FileNotFoundException)
        {
            // The device has just been removed.
        }

        return attached;
    }

    /// <summary>
    /// Unlocks the volume. If it already is, checks the passphrase, and grows the decrypted device to the volume's
    /// size.
    /// </summary>
    public static async Task<VolumeAttachment> OpenAsync(
        VolumeAttachment attached,
        ReadOnlyMemory<byte> passphrase,
        CancellationToken token
    )
    {
        VolumeAttachment raw = attached.Encrypted ?? attached;
        LuksDevice device = new(raw.Device);

        // A key in the kernel's keyring would have to be supplied again for each resize. Discards return space to the
        // pool.
        string[] options = ["--disable-keyring", "--allow-discards", .. raw.IsReadOnly ? ["--readonly"] : (string[])[]];
        string name = Prefix + raw.Volume.Replace('/', '=');
        if (attached.Encrypted is null && File.Exists($"/dev/mapper/{name}"))
        {
            throw new VolumeException(
                ErrorCode.VolumeMounted,
                $"/dev/mapper/{name} still belongs to a volume that was renamed or forcibly detached; unmount and detach that first"
            );
        }

        if (!await device.HasHeaderAsync(token).NoContext())
        {
            throw new VolumeException(ErrorCode.NotEncrypted, $"volume {raw.Volume} has no valid LUKS header");
        }

        if (
            !await (
                attached.Encrypted is null
                    ? device.TryOpenAsync(
                        name.Length <= MaxNameLength ? name : Prefix + Path.GetFileName(raw.Device),
                        passphrase,
                        options,
                        token
                    )
                    : device.TestAsync(passphrase, null, token)
            ).NoContext()
        )
        {
            throw new VolumeException(ErrorCode.WrongKey, $"the key does not unlock volume {raw.Volume}");
        }

        return attached.Encrypted is null ? Resolve(raw) : await GrowAsync(attached, token).NoContext();
    }

    public static async Task<VolumeAttachment> GrowAsync(VolumeAttachment attached, CancellationToken token)
    {
        await (
            attached.Encrypted is null
                ? Task.CompletedTask
                : LuksDevice.ResizeAsync(Path.GetFileName(attached.Path), token)
        ).NoContext();
        return Resolve(attached.Encrypted ?? attached);
    }

    /// <param name="force">Whether to remove a device that is in use when its last user has closed it.</param>
    public static async Task CloseAsync(VolumeAttachment attached, bool force, CancellationToken token)
    {
        try
        {
            await (
                attached.Encrypted is null
                    ? Task.CompletedTask
                    : LuksDevice.CloseAsync(Path.GetFileName(attached.Path), force, token)
            ).NoContext();
        }
        catch (IOException e) when (e.Message.Contains("busy", StringComparison.Ordinal))
        {
            throw new VolumeException(
                ErrorCode.VolumeMounted,
                $"volume {attached.Volume} is in use; unmount {attached.Path} first",
                e
            );
        }
    }
}
