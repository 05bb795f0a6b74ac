using Cairn.Provisioning.Hosts;
using static Cairn.Provisioning.ProvisioningPlan;

namespace Cairn.Provisioning.Disks;

/// <summary>Checks the options of an OSD and the types of its disks. Each method returns a refusal, or null.</summary>
internal static class OsdRequestChecker
{
    public static ProvisioningPlan? Check(OsdRequest osd, HostState host) =>
        CheckOptions(osd) ?? CheckDataDisk(osd, host) ?? CheckDb(osd, host);

    public static ProvisioningPlan? CheckOptions(OsdRequest osd)
    {
        if (osd.Address is not null && !AddressText.IsValid(osd.Address))
        {
            return Refuse(ErrorCode.InvalidArgument, $"invalid --address '{osd.Address}': expected an IP address");
        }

        bool isValidHost =
            osd.Host.Length > 0 && osd.Host.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_' or '.');
        if (!isValidHost)
        {
            return Refuse(
                ErrorCode.InvalidName,
                $"invalid --host '{osd.Host}': expected only letters, digits, hyphens, underscores and dots"
            );
        }

        return null;
    }

    /// <summary>Returns the request with the OSD's address, and with device names that survive a reboot.</summary>
    public static OsdRequest Resolve(OsdRequest osd, HostState host) =>
        osd with
        {
            Address = osd.Address ?? host.AddressTowardMonitors,
            Block = osd.Block is null ? null : host.GetDisk(osd.Block).StablePath,
            Db = osd.Db is null ? null : host.GetDisk(osd.Db).StablePath,
        };

    /// <summary>Checks that the host can run an OSD whose address and encryption have been decided.</summary>
    public static ProvisioningPlan? CheckHost(OsdRequest osd, HostState host) =>
        osd.Address is null ? AddressText.RefuseWithoutRoute() : CheckEncryption(osd, host);

    public static ProvisioningPlan? CheckEncryption(OsdRequest osd, HostState host)
    {
        if (osd.Encrypt != true)
        {
            return null;
        }

        if (osd.Block is null)
        {
            return Refuse(
                ErrorCode.InvalidArgument,
                $"{osd.Directory} is a directory, but an encrypted OSD needs a block device, such as a partition or a "
                    + "logical volume; use --block, or --no-encrypt"
            );
        }

        if (!host.CanEncrypt)
        {
            return Refuse(ErrorCode.NotSupported, "encrypted OSDs need the packages cryptsetup-bin and dmsetup");
        }

        return null;
    }

    private static ProvisioningPlan? CheckDataDisk(OsdRequest osd, HostState host)
    {
        if (osd.Block is null)
        {
            return CheckDirectory(osd.Directory, host);
        }

        if (osd.Directory is not null || osd.SizeBytes is not null)
        {
            return Refuse(ErrorCode.InvalidArgument, "--block uses the entire device; omit --data and --size");
        }

        return CheckDevice("--block", osd.Block, host);
    }

    private static ProvisioningPlan? CheckDirectory(string? directory, HostState host)
    {
        if (directory is null)
        {
            return Refuse(
                ErrorCode.InvalidArgument,
                "specify the disk of the OSD: --block DEVICE or --data DIR, or --all for all available disks"
            );
        }

        return CheckPath("--data", directory)
            ?? host.GetDisk(directory).Type switch
            {
                DiskType.Device => Refuse(
                    ErrorCode.WrongFileType,
                    $"--data {directory} is a block device; use --block {directory}"
                ),
                DiskType.OtherFile => Refuse(ErrorCode.WrongFileType, $"--data {directory} is not a directory"),
                _ => null,
            };
    }

    private static ProvisioningPlan? CheckDb(OsdRequest osd, HostState host)
    {
        if (osd.Db is null)
        {
            return null;
        }

        if (host.GetDisk(osd.Db).Identity == host.GetDisk(osd.DataPath).Identity)
        {
            return Refuse(ErrorCode.InvalidArgument, $"--db {osd.Db} is the same device as --block; omit --db");
        }

        return CheckDevice("--db", osd.Db, host);
    }

    private static ProvisioningPlan? CheckDevice(string option, string path, HostState host)
    {
        if (host.GetDisk(path).Type != DiskType.Device)
        {
            return Refuse(ErrorCode.WrongFileType, $"{option} {path} is not a block device");
        }

        return CheckPath(option, path);
    }

    /// <summary>The path must mean the same in the configuration file and in a unit file.</summary>
    private static ProvisioningPlan? CheckPath(string option, string path)
    {
        if (!path.StartsWith('/'))
        {
            return Refuse(ErrorCode.InvalidArgument, $"{option} {path} is not an absolute path");
        }

        if (path.Any(static c => char.IsControl(c) || c is '"' or '$') || ConfigText.StripComment(path) != path)
        {
            return Refuse(
                ErrorCode.InvalidArgument,
                $"{option} {path} contains a character that has a meaning in the configuration file; use another name"
            );
        }

        return null;
    }
}
