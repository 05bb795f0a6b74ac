using Cairn.Admin.Losses;
using Cairn.Cli.Shell;
using Cairn.Common;

namespace Cairn.Cli.Commands;

/// <summary>`cairn loss`.</summary>
internal static class LossCommands
{
    private const int MaxListedItems = 3;

    public static Command Create() =>
        Group(
            "loss",
            "List, accept and acknowledge losses of data.",
            DefineList(),
            DefineAccept(),
            DefineAcknowledge()
        );

    public static string Format(S3KeyRange range)
    {
        string from = range.From.Length == 0 ? "" : $" from '{range.From}' on";
        string before = range.Before.Length == 0 ? "" : $" before '{range.Before}'";
        return $"any key{from}{before}";
    }

    private static Command DefineList() =>
        Define("ls", "List the volumes, buckets and objects whose data is unavailable or was given up.", static cli =>
            cli.ShowAsync(cli.Admin.Losses.ListAsync(cli.Token), FormatReport)
        );

    private static Command DefineAccept() =>
        Define(
            "accept",
            "Give up the data that incomplete PGs are waiting for, so that they can serve I/O again.",
            Texts("pg", "PG IDs from 'cairn health detail', for example 1.2f."),
            Flag("--all-objects", "Give up all objects of the PGs. Without this, only the latest writes are given up."),
            Confirm("Confirm that the data is permanently lost, even if a lost OSD returns later."),
            static (cli, pgs, allObjects, confirm) =>
                cli.ShowAsync(cli.Admin.Losses.AcceptAsync(pgs, allObjects, confirm, cli.Token))
        );

    private static Command DefineAcknowledge() =>
        Define(
            "ack",
            "Acknowledge accepted losses, so that they are no longer reported.",
            Value<uint>("epoch", "The epoch that 'cairn loss ls' shows. Later losses are still reported."),
            static (cli, epoch) => cli.ShowAsync(cli.Admin.Losses.AcknowledgeAsync(epoch, cli.Token))
        );

    private static IEnumerable<string> FormatReport(LossReport report)
    {
        if (report.Pgs.Count == 0)
        {
            return
            [
                .. FormatBlockedPgs(report),
                .. FormatServices(report),
                "no data is missing, and no loss is waiting to be acknowledged",
            ];
        }

        IEnumerable<string>[] sections =
        [
            FormatPgs(report.Pgs),
            FormatVolumes(report.Volumes),
            FormatBuckets(report.Buckets),
            FormatObjects(report.Pgs),
            [.. FormatBlockedPgs(report), .. FormatServices(report), .. FormatNotes(report)],
        ];
        IEnumerable<string> separated = sections.Where(static s => s.Any()).SelectMany(static s => s.Prepend(""));
        return separated.Skip(1);
    }

    private static IEnumerable<string> FormatPgs(IReadOnlyList<PgLoss> pgs) =>
        TextTable.Format("PG|POOL|DATA|STATE", pgs, static pg => [pg.Pgid, pg.Pool, pg.Data, FormatState(pg)]);

    private static string FormatState(PgLoss pg)
    {
        if (pg.AcceptedAt is null)
        {
            return "unavailable";
        }

        return $"given up at {FormatTimestamp(pg.AcceptedAt.Value.ToUnixTimeMilliseconds())}";
    }

    private static IEnumerable<string> FormatVolumes(IReadOnlyList<VolumeLoss> volumes)
    {
        if (volumes.Count == 0)
        {
            return [];
        }

        return TextTable.Format("VOLUME|>UP TO|SNAPSHOTS|RANGES (OFFSET+LENGTH)", volumes, static volume =>
            [
                volume.IsInTrash ? $"{volume.Volume} (in the trash)" : volume.Volume,
                FormatBytes(volume.Ranges.Sum(static range => range.Length)),
                Abbreviate(volume.Snapshots),
                Abbreviate([.. volume.Ranges.Select(static range => $"{range.Offset}+{range.Length}")]),
            ]
        );
    }

    private static IEnumerable<string> FormatBuckets(IReadOnlyList<S3BucketLoss> buckets)
    {
        List<object?[]> rows = [];
        foreach (S3BucketLoss bucket in buckets)
        {
            foreach (S3KeyRange range in bucket.KeyRanges)
            {
                rows.Add([bucket.Bucket, $"({Format(range)})", ""]);
            }

            foreach (S3Version version in bucket.Objects)
            {
                rows.Add([bucket.Bucket, version.Key, version.VersionId]);
            }
        }

        return rows.Count == 0 ? [] : TextTable.Format("BUCKET|KEY|VERSION", rows, static cells => cells);
    }

    private static IEnumerable<string> FormatObjects(IReadOnlyList<PgLoss> pgs)
    {
        List<(string Pool, string Namespace, string Name)> rows = [];
        foreach (PgLoss pg in pgs)
        {
            foreach (LostObjectInfo lost in pg.Objects)
            {
                rows.Add((pg.Pool, lost.Namespace, lost.Name));
            }
        }

        if (rows.Count == 0)
        {
            return [];
        }

        rows.Sort();
        return TextTable.Format("POOL|NAMESPACE|OBJECT", rows, static row => [row.Pool, row.Namespace, row.Name]);
    }

    private static IEnumerable<string> FormatBlockedPgs(LossReport report)
    {
        if (report.BlockedPgs.Count > 0)
        {
            yield return $"{report.BlockedPgs.Count} PG(s) have all of their data, but serve no I/O until they have "
                + $"more OSDs: {Abbreviate(report.BlockedPgs)}";
        }
    }

    private static IEnumerable<string> FormatServices(LossReport report) =>
        [.. report.Services.Select(static service => service.Message), .. report.Suspensions];

    private static IEnumerable<string> FormatNotes(LossReport report)
    {
        bool hasAcceptedLoss = report.Pgs.Any(static pg => pg.AcceptedAt is not null);
        if (hasAcceptedLoss && report.Buckets.Any(static bucket => bucket.KeyRanges.Count > 0))
        {
            yield return "a range of keys is either missing, or may lack its latest uploads, deletions, locks, ACLs and tags, "
                + "so repeat those before the acknowledgment lets lifecycle rules run again; "
                + "'cairn s3 repair' makes it usable, and it stays in this list until the loss is acknowledged";
        }

        if (hasAcceptedLoss && report.Buckets.Any(static bucket => bucket.Objects.Count > 0))
        {
            yield return "sync tools skip the listed S3 objects, because their size and ETag are unchanged; "
                + "each leaves this list once it has been uploaded again or deleted";
        }

        string[] pools =
        [
            .. report.Pgs.Where(static pg => pg.HasUnnamedObjects).Select(static pg => pg.Pool).Distinct(),
        ];
        if (pools.Length > 0)
        {
            yield return $"the names of other objects in {string.Join(", ", pools)} are unknown; "
                + "'cairn osd map POOL NAME' shows the PG of a name";
        }

        if (hasAcceptedLoss)
        {
            yield return $"run 'cairn loss ack {report.Epoch}' once you have restored what you need; "
                + "that deletes this list";
        }
    }

    /// <summary>Lists the first few items. The JSON output has all of them.</summary>
    private static string Abbreviate(IReadOnlyList<string> items) => NameList.Abbreviate(items, MaxListedItems);
}
