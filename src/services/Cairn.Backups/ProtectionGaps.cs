namespace Cairn.Backups;

/// <summary>
/// Explains why a volume that a user would expect a policy to protect has no backups. Each reason includes its remedy.
/// </summary>
internal static class ProtectionGaps
{
    public static string DescribeEmptyPolicy(string policy) =>
        $"the policy selects no volume; correct it, or run 'cairn backup policy rm {policy}'";

    /// <param name="followed">The volume that had the name when the policy was added.</param>
    public static string DescribeReusedName(VolumeInfo followed) =>
        $"the policy follows the volume that had this name, which is now {followed}; "
        + "to select the new one, repeat 'cairn backup policy add' with --replace";

    public static string DescribeUnfinishedRestore(string bucket, string backup) =>
        $"the restore of backup {backup} to bucket '{bucket}' is unfinished; if it is not running, repeat its command, "
        + $"or accept the bucket as it is with 'cairn s3 approve {bucket} --yes-i-really-mean-it'";

    public static string DescribeDeparture() =>
        "it has left the policy, by a move or a change of its labels; "
        + "select it again, or accept that by repeating 'cairn backup policy add' with --replace";

    public static string DescribeForeignMirror(VolumeInfo volume) =>
        "it is the primary copy of a mirror that another cluster runs, so this policy cannot mirror it; if that "
        + $"cluster is lost for good, run 'cairn volume unmirror {volume}', which keeps its restore points";
}
