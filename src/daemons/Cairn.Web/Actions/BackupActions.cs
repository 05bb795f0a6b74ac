using Cairn.Admin.Volumes;
using Cairn.Backups;
using Cairn.Volumes;
using static Cairn.Web.Actions.ActionField;
using static Cairn.Web.Queries.QueryCatalog;

namespace Cairn.Web.Actions;

/// <summary>
/// The actions on backups. Targets are added with the command line, which has their credentials and keys.
/// </summary>
internal static class BackupActions
{
    private static readonly ActionField Target = Text("target", "Target");
    private static readonly ActionField Policy = Text("policy", "Policy");

    public static ConsoleAction[] All { get; } =
    [new("backup create", "Back up now", [Target, VolumeActions.Volume], static async c =>
        {
            VolumeInfo volume = (await VolumeActions.FindAsync(c)).Volume;
            BackupTarget target = (await (await OpenAsync(c, c.Token)).ListTargetsAsync(c.Token)).FirstOrDefault(t =>
                t.Name == c["target"]
            ) ?? throw new AdminException(ErrorCode.NotFound, $"target '{c["target"]}' does not exist");
            return new(
                async job =>
                    $"backed up {volume}; read "
                    + FormatBytes(
                        (
                            await (await OpenAsync(c, job.Token)).CreateAsync(
                                c["target"],
                                volume,
                                false,
                                job.Progress,
                                job.Token
                            )
                        ).Sum(static result => result.ReadBytes)
                    ),
                $"The changes since its last backup are copied to {target.Url}."
            )
            {
                Identity = $"{volume.Id} {target.Url}",
            };
        }) { IsLong = true }, new("backup restore", "Restore backup", [Target, Text("backup", "Backup"), Text("--volume", "New volume", "POOL/NAME").Required()], static async c =>
        {
            VolumePath path = ParsePath(c["volume"]);
            using BackupRepository target = await (await OpenAsync(c, c.Token)).OpenTargetAsync(c["target"], c.Token);
            BackupInfo backup = await target.GetAsync(c["backup"], c.Token);
            return new(
                job => RestoreAsync(c, path, job),
                $"The new volume gets the state of {backup.Volume} at {backup.Created:u}."
            );
        }) { IsLong = true }, new("backup policy add", "Add policy", [Policy, Target, List("rules", "Keep", "hourly=24 daily=7"), List("--from", "Pools or volumes").Required()], static c => ActionPlan.WithResult(token => c.Admin.Backups.AddPolicyAsync(new(c["policy"], c["target"], c.Arguments.GetList("rules"), c.Arguments.GetList("from"), new Dictionary<string, string>()), replace: false, token), $"added policy {c["policy"]}", "The service cairn-backup carries it out, and gets read access to these pools.")), new("backup policy rm", "Remove policy", [Policy], static c => ActionPlan.WithResult(async token => await (await OpenAsync(c, token)).RemovePolicyAsync(c["policy"], token), $"removed policy {c["policy"]}", "Its volumes are no longer backed up. The existing backups are kept.") with { Confirm = c["policy"] })];

    private static Task<BackupCatalog> OpenAsync(PlanContext c, CancellationToken token) =>
        c.Admin.Backups.OpenAsync(create: false, token);

    private static async Task<string> RestoreAsync(PlanContext c, VolumePath path, JobContext job)
    {
        using BackupRepository target = await (await OpenAsync(c, job.Token)).OpenTargetAsync(c["target"], job.Token);
        VolumePool pool = await c.Admin.Volumes.OpenPoolAsync(path.Pool, job.Token);
        await target.RestoreAsync(
            await target.GetAsync(c["backup"], job.Token),
            pool,
            path.Name,
            job.Progress,
            job.Token
        );
        return $"restored the backup to {path}";
    }
}
