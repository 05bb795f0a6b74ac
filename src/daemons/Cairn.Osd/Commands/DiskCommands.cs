using System.CommandLine;
using System.Globalization;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Osd.Disks;
using Cairn.Security;
using Cairn.Store.Tools;
using Google.Protobuf;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Osd.Commands;

/// <summary><c>cairn-osd disks</c> and <c>cairn-osd zap</c>: the disks of this host, before and after their time as OSDs.</summary>
internal static class DiskCommands
{
    /// <summary>A host that has joined by a token has a client of its own, and not the administrator's key.</summary>
    private static string Client => $"client.{(Environment.GetEnvironmentVariable("CAIRN_ID") is { Length: > 0 } id ? id : "admin")}";

    /// <param name="guard">Runs a command, and turns what it throws into a sentence and an exit code.</param>
    public static Command List(Option<string> conf, Func<Func<Task<int>>, Task<int>> guard)
    {
        Option<bool> free = new("--free") { Description = "Only the paths of those that a new OSD could have." };
        Option<bool> encoded = new("--encoded") { Description = "In the form that an OSD reads from cairn-disks.socket.", Hidden = true };
        Command list = new("disks", "Lists the disks of this host, and what is on them.") { conf, free, encoded };
        list.SetAction((parsed, _) => guard(() =>
        {
            Guid fsid = KnownOptions.LoadConfig(parsed.GetValue(conf), Client).Fsid;
            List<ListDisksReply.Types.Disk> disks = DiskSurvey.OfThisHost(fsid).List();
            if (parsed.GetValue(encoded))
            {
                using Stream output = Console.OpenStandardOutput();
                new ListDisksReply { Disks = { disks } }.WriteDelimitedTo(output);
                return Task.FromResult(0);
            }

            foreach (ListDisksReply.Types.Disk disk in disks)
            {
                if (!parsed.GetValue(free))
                {
                    string use = disk.Use.Length > 0 ? disk.Use : "free";
                    Console.WriteLine(string.Create(
                        CultureInfo.InvariantCulture, $"{disk.Path,-16} {disk.Bytes >> 30,7} GiB  {disk.DeviceClass,-3}  {use}"));
                }
                else if (disk.Use.Length == 0)
                {
                    Console.WriteLine(disk.Path);
                }
            }

            return Task.FromResult(0);
        }));
        return list;
    }

    /// <inheritdoc cref="List"/>
    public static Command Zap(Option<string> conf, Func<Func<Task<int>>, Task<int>> guard)
    {
        Argument<string> place = new("disk") { Description = "A device, or the folder of a store." };
        Option<bool> confirm = new("--yes-i-really-mean-it") { Description = "Whatever is on it, and without asking the cluster." };
        Command zap = new("zap", "Wipes a disk that the cluster needs no more. cairn-zap-disk does this, and tidies the host as well.")
        {
            place, conf, confirm,
        };
        zap.SetAction((parsed, stopping) => guard(
            () => ZapAsync(parsed.GetRequiredValue(place), parsed.GetValue(conf), parsed.GetValue(confirm), stopping)));
        return zap;
    }

    private static async Task<int> ZapAsync(string path, string? conf, bool isConfirmed, CancellationToken stopping)
    {
        // From here on nobody else can open the disk, so it can't change between the check and the wipe.
        using ClaimedDisk disk = DiskTool.Claim(path);
        if (!isConfirmed)
        {
            CairnConfig config = KnownOptions.LoadConfig(conf, Client);
            OsdMap? map = disk.Content.Owner?.Fsid == config.Fsid ? await FetchMapAsync(config, stopping) : null;
            if (ZapJudge.Objection(disk.Content, config.Fsid, map) is { } why)
            {
                throw new OsdStartException(
                    ErrorCode.UnsafeToDestroy, $"{path} {why}. Nothing was changed; --yes-i-really-mean-it wipes it all the same");
            }
        }

        disk.Wipe();
        Console.WriteLine(disk.Content.Owner is null ? $"wiped {path}" : $"wiped {path}, which held {disk.Content}");
        if (disk.Content.Owner is { } owner)
        {
            Console.WriteLine($"osd_id={owner.OsdId}"); // cairn-zap-disk parses this line.
        }

        return 0;
    }

    /// <summary>Fetches a map that the leader has confirmed. An older map could lack a new OSD.</summary>
    private static async Task<OsdMap> FetchMapAsync(CairnConfig config, CancellationToken stopping)
    {
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        await using MonitorSession monitors = new(config, identity, NullLogger.Instance);
        MapUpdate update = await monitors.CallAsync((m, call) => m.GetMapsAsync(new GetMapsRequest { Confirm = true }, call), stopping);
        return OsdMap.Decode(update.Full.Span);
    }
}
