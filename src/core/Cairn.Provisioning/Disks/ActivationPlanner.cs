using Cairn.Maps;
using static Cairn.Provisioning.ProvisioningPlan;

namespace Cairn.Provisioning.Disks;

/// <summary>
/// Starts existing OSDs on this host. It trusts only what the disks say, and writes each key, link and unit again, so
/// it also repairs a host whose devices have changed names. It never writes to a disk.
/// </summary>
internal static class ActivationPlanner
{
    public static ProvisioningPlan Plan(ActivateDisk goal, HostState host)
    {
        ProvisioningPlan? refusal = OsdRequestChecker.Check(goal.Osd, host) ?? CheckContents(goal.Osd, host);
        if (refusal is not null)
        {
            return refusal;
        }

        HostDisk disk = host.GetDisk(goal.Osd.DataPath);
        DiskOwner owner = disk.Contents.Owner!;
        if (host.Map is not OsdMap map)
        {
            return NeedsMap;
        }

        refusal = CheckIsInCluster(disk, host, map);
        if (refusal is not null)
        {
            return refusal;
        }

        if (host.RunningOsds.Contains(owner.Id))
        {
            return Do(new Step.Report($"osd.{owner.Id} is already running"));
        }

        if (map.FindOsd(owner.Id)!.Up)
        {
            return Refuse(
                ErrorCode.OsdUp,
                $"cannot activate osd.{owner.Id}: it is up; only an OSD that is down can be activated"
            );
        }

        HostDisk? db = goal.Osd.Db is null ? FindDb(owner, host) : host.GetDisk(goal.Osd.Db);
        OsdRequest request = goal.Osd with { Db = db?.Path, Encrypt = disk.Contents.IsEncrypted };
        return CheckDataCopies(goal, disk, host)
            ?? CheckDbCopies(goal, db, host)
            ?? CheckDbIsFound(owner.Id, request, host)
            ?? PlanStart(owner, request, host);
    }

    public static ProvisioningPlan Plan(ActivateAllDisks goal, HostState host)
    {
        HostDisk[] disks = [.. host.Disks.DistinctBy(static disk => disk.Identity).Where(disk => HasData(disk, host))];
        if (disks.Length > 0 && host.Map is null)
        {
            return NeedsMap;
        }

        // The old disk of a replaced or removed OSD may stay in the host.
        ILookup<bool, HostDisk> byUse = disks.ToLookup(disk => host.Map!.Contains(disk.Contents.Owner!));
        if (!byUse[true].Any() && !goal.IsPartOfJoin)
        {
            return Refuse(
                ErrorCode.StoreNotFound,
                "no disk on this host contains an OSD of this cluster; mount its file system, or add --data DIR"
            );
        }

        if (byUse[false].Any() && host.Pgs is null)
        {
            return NeedsPgs;
        }

        IEnumerable<Step> notices = byUse[false].Select(disk => new Step.Report(DescribeFormerOsd(disk, host)));
        IEnumerable<Goal> activations = DiskCopies
            .SelectOnePerOsd(byUse[true], host)
            .Where(disk => !goal.IsPartOfJoin || !IsBeingCreated(disk, host, host.Map!))
            .Select(disk => new ActivateDisk(WithDisk(goal.Osd, disk)) { WasFound = true });
        return Do(notices).Then(new IndependentGoals([.. activations]));
    }

    /// <summary>The address and the host in the OSD's section take precedence over the defaults.</summary>
    private static ProvisioningPlan PlanStart(DiskOwner owner, OsdRequest request, HostState host)
    {
        OsdRequest resolved = OsdRequestChecker.Resolve(request, host);
        if (!request.IsHostSpecified && host.Config!.GetCrushHost(owner.Id) is string configuredHost)
        {
            resolved = resolved with { Host = configuredHost };
        }

        bool keepsAddress =
            request.Address is null && host.Config!.GetOption($"osd.{owner.Id}", "osd_addr") is not null;
        ProvisioningPlan? refusal = keepsAddress
            ? OsdRequestChecker.CheckEncryption(resolved, host)
            : OsdRequestChecker.CheckHost(resolved, host);
        if (refusal is not null)
        {
            return refusal;
        }

        // The certificate comes first, because it is the step that the monitors may refuse.
        OsdSetup osd = new(owner.Id, owner.Uuid, keepsAddress ? resolved with { Address = null } : resolved);
        List<Step> steps =
        [
            CreationPlanner.IssueCertificate(osd, keepsOld: true),
            .. CreationPlanner.PlanMove(osd, host),
            new Step.DisableOsd(osd.Id),
            new Step.WriteConfig(osd.UpdateIn(host.Config!)),
            new Step.StartOsd(osd),
            new Step.Report(osd.DescribeRunning()),
        ];
        foreach (HostDisk used in request.Paths.Select(host.GetDisk))
        {
            steps.AddRange(DiskCopies.FindOthers(used, host).Select(copy => ReportUnusedCopy(used, copy)));
        }

        return Do(steps);
    }

    private static Step.Report ReportUnusedCopy(HostDisk used, HostDisk copy) =>
        new(
            $"osd.{used.Contents.Owner!.Id} uses {used.Path}, but {copy.Path} has a copy of it. "
                + $"Disconnect that, or run 'cairn-zap-disk {copy.Path}' to see how to wipe it."
        );

    private static ProvisioningPlan? CheckDataCopies(ActivateDisk goal, HostDisk disk, HostState host)
    {
        if (!goal.WasFound)
        {
            return DiskCopies.CheckIsNewest(disk, host);
        }

        return DiskCopies.CheckIsUnambiguous(disk, host)
            ?? DiskCopies.CheckIsNewest(disk, host)
            ?? DiskCopies.CheckOriginalIsNotMissing(disk, host);
    }

    /// <summary>A DB device needs fewer checks, because the store refuses one that is older than its data disk.</summary>
    private static ProvisioningPlan? CheckDbCopies(ActivateDisk goal, HostDisk? db, HostState host)
    {
        if (db is null || goal.Osd.Db is not null)
        {
            return null;
        }

        return DiskCopies.CheckIsUnambiguous(db, host) ?? DiskCopies.CheckIsNewest(db, host);
    }

    /// <summary>The store cannot be opened without its DB device, so the section must continue to name that.</summary>
    private static ProvisioningPlan? CheckDbIsFound(int id, OsdRequest request, HostState host)
    {
        string section = $"osd.{id}";
        string? configured = host.Config!.GetOption(section, "osd_luks_db")
            ?? host.Config.GetOption(section, "osd_store_db");
        if (request.Db is not null || string.IsNullOrEmpty(configured))
        {
            return null;
        }

        return Refuse(
            ErrorCode.StoreNotFound,
            $"cannot activate osd.{id}: its DB device, formerly {configured}, was not found; connect it, or name it "
                + $"with --db. If [{section}] in {host.ConfigPath} describes an earlier OSD, delete that section"
        );
    }

    private static bool HasData(HostDisk disk, HostState host) =>
        host.GetOwner(disk) is not null && disk.Contents.Kind != ContentsKind.Db;

    private static bool IsBeingCreated(HostDisk disk, HostState host, OsdMap map) =>
        host.FindIntent(disk) is not null && map.HasNeverBeenUp(disk.Contents.Owner!.Id);

    private static OsdRequest WithDisk(OsdRequest osd, HostDisk disk) =>
        disk.Type == DiskType.Device ? osd with { Block = disk.Path } : osd with { Directory = disk.Path };

    private static HostDisk? FindDb(DiskOwner owner, HostState host) =>
        DiskCopies.SelectOnePerOsd(host.Disks.Where(disk => IsDbOf(owner, disk)), host).SingleOrDefault();

    private static bool IsDbOf(DiskOwner owner, HostDisk disk) =>
        disk.Contents.Kind == ContentsKind.Db && disk.Contents.Owner == owner;

    private static ProvisioningPlan? CheckContents(OsdRequest osd, HostState host)
    {
        HostDisk disk = host.GetDisk(osd.DataPath);
        if (disk.Contents.Kind == ContentsKind.ZeroedLabel)
        {
            return Refuse(
                ErrorCode.StoreNotFound,
                $"{disk.Path} {disk.Contents.Phrase}; {DiskAdvice.ForZeroedLabel(disk)}"
            );
        }

        if (!HasData(disk, host))
        {
            string advice = osd.Directory is null ? "check 'cairn-osd disks'" : "check that its disk is mounted";
            return Refuse(
                ErrorCode.StoreNotFound,
                $"{disk.Path} contains no store of this cluster: it {disk.Contents.Phrase}; {advice}"
            );
        }

        DiskOwner owner = disk.Contents.Owner!;
        if (osd.Id is not null && osd.Id != owner.Id)
        {
            return Refuse(ErrorCode.StoreMismatch, $"{disk.Path} contains osd.{owner.Id}, not osd.{osd.Id}");
        }

        if (osd.Db is not null && !IsDbOf(owner, host.GetDisk(osd.Db)))
        {
            return Refuse(
                ErrorCode.StoreMismatch,
                $"{osd.Db} is not the DB device of osd.{owner.Id}: it {host.GetDisk(osd.Db).Contents.Phrase}"
            );
        }

        return null;
    }

    private static ProvisioningPlan? CheckIsInCluster(HostDisk disk, HostState host, OsdMap map)
    {
        DiskOwner owner = disk.Contents.Owner!;
        if (!map.Contains(owner))
        {
            return host.Pgs is null
                ? NeedsPgs
                : Refuse(ErrorCode.OsdNotFound, $"cannot activate osd.{owner.Id}: {DescribeFormerOsd(disk, host)}");
        }

        if (IsBeingCreated(disk, host, map) || disk.Contents.Kind == ContentsKind.Incomplete)
        {
            return Refuse(
                ErrorCode.StoreNotFound,
                $"cannot activate osd.{owner.Id}: the command that was creating or wiping {disk.Path} was interrupted; "
                    + $"run it again, or run 'cairn-zap-disk {disk.Path}' to abandon the OSD"
            );
        }

        return null;
    }

    private static string DescribeFormerOsd(HostDisk disk, HostState host) =>
        $"{disk.Path} contains an osd.{disk.Contents.Owner!.Id} that is no longer in the cluster; "
        + DiskAdvice.ForFormerOsd(disk, host.Pgs!);
}
