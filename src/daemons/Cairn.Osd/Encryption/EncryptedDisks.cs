using Cairn.Configuration;
using Cairn.Linux;
using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Store;
using Cairn.Store.Tools;

namespace Cairn.Osd.Encryption;

/// <summary>Creates, unlocks and locks the LUKS devices under an OSD's store. That requires root privileges.</summary>
internal sealed class EncryptedDisks
{
    /// <summary>The names of the mappings start with this, which distinguishes them from real disks.</summary>
    public const string NamePrefix = "cairn-osd.";

    private const string Directory = "/dev/mapper/";

    private readonly (LuksDevice Device, string Mapping)[] _all;
    private readonly CairnConfig _config;

    /// <exception cref="ConfigException">The OSD is not encrypted, or only partly.</exception>
    public EncryptedDisks(CairnConfig config)
    {
        _config = config;
        _all =
        [
            .. from role in (string[])["block", "db"]
            let device = config.GetText($"osd_luks_{role}")
            let mapping = config.GetText($"osd_store_{role}")
            where role == "block" || device.Length > 0 || mapping.Length > 0
            select device.Length > 0 && mapping.StartsWith(Directory + NamePrefix, StringComparison.Ordinal)
                ? (new LuksDevice(device), mapping)
                : throw new ConfigException(
                    ErrorCode.OptionMissing,
                    $"{config.Entity} is not configured as an encrypted OSD: it needs osd_luks_{role}, and an osd_store_{role} that "
                        + $"starts with {Directory}{NamePrefix}"
                ),
        ];
    }

    public bool IsUnlocked => _all.All(static disk => File.Exists(disk.Mapping));

    /// <summary>Returns the configured LUKS devices. There are none if the OSD is not encrypted.</summary>
    public static LuksDevice[] GetDevices(CairnConfig config) =>
        [
            .. ((string[])["osd_luks_block", "osd_luks_db"])
                .Select(config.GetText)
                .Where(static p => p != "")
                .Select(static p => new LuksDevice(p)),
        ];

    /// <summary>Formats empty devices, and leaves them unlocked and ready for mkfs.</summary>
    public async Task CreateAsync(
        StoreIdentity owner,
        EncryptionPolicy policy,
        IDiskKeyStore store,
        CancellationToken token
    )
    {
        foreach ((LuksDevice device, _) in _all)
        {
            using LockedDisk disk = DiskTool.OpenExclusive(device.Path);
            if (disk.Content.Kind != DiskContentKind.Empty)
            {
                throw new OsdStartException(
                    ErrorCode.NotEmpty,
                    $"{device.Path} is not empty; check 'cairn-osd disks', and wipe it with 'cairn-zap-disk'"
                );
            }
        }

        DiskKeyManager manager = new(owner, GetDevices(_config), store);
        await manager.FormatAsync(policy, token);
        await UnlockAsync(manager, await manager.FetchKeysAsync(token), token);
        foreach ((_, string mapping) in _all)
        {
            using LockedDisk decrypted = DiskTool.OpenExclusive(mapping);
            decrypted.Wipe(); // The zeros of an empty disk decrypt to noise, which mkfs would take for data.
        }
    }

    /// <summary>Checks that the devices are this OSD's, and returns the manager of their key.</summary>
    public DiskKeyManager OpenKeys(int id, IDiskKeyStore store)
    {
        DiskContent[] found = [.. _all.Select(static disk => DiskTool.Inspect(disk.Device.Path))];
        foreach ((int i, DiskContent content) in found.Index())
        {
            if (
                content is not { IsEncrypted: true, Owner: { } owner }
                || (owner.Fsid, owner.OsdId) != (_config.Fsid, id)
                || owner != found[0].Owner
                || (content.Kind == DiskContentKind.WalAndIndex) != (i > 0)
            )
            {
                throw new OsdStartException(
                    ErrorCode.StoreMismatch,
                    $"{_all[i].Device.Path} is not the encrypted {(i > 0 ? "DB" : "data")} device of osd.{id}: "
                        + $"it {(content.Owner is null ? "" : "contains ")}{content}"
                );
            }
        }

        return new DiskKeyManager(found[0].Owner!, GetDevices(_config), store);
    }

    /// <summary>Unlocks the devices that are still locked.</summary>
    public async Task UnlockAsync(DiskKeyManager manager, Secret[] keys, CancellationToken token)
    {
        foreach ((LuksDevice device, string mapping) in _all)
        {
            Secret key = await manager.FindKeyAsync(device, keys, token);
            if (
                !File.Exists(mapping)
                && !await device.TryOpenAsync(Path.GetFileName(mapping), key.Value.Memory, [], token)
            )
            {
                throw new IOException($"the key of {device.Path} was replaced while it was being unlocked");
            }
        }
    }

    public async Task LockAsync(CancellationToken token)
    {
        foreach ((_, string mapping) in _all.Where(static disk => File.Exists(disk.Mapping)))
        {
            await LuksDevice.CloseAsync(Path.GetFileName(mapping), isDeferred: false, token);
        }
    }
}
