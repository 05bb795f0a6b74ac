using Cairn.Maps;

namespace Cairn.Monitor.State.Applying;

/// <summary>
/// What an entry of the log means, as far as that has changed. A monitor that starts replays thousands of entries which older programs
/// wrote: they must give the epochs that they gave then, for OSDs and clients have those. Whoever changes what an entry does to the map
/// adds a version here, and keeps the old way for older entries.
/// </summary>
public static class Rules
{
    /// <summary>
    /// Acting sets of <c>pg_temp</c> stay below min_size; upmap items that the rule doesn't allow go; a move in the hierarchy must end
    /// where it was asked to; only clients are banned.
    /// </summary>
    public const uint SoundPlaces = 1;

    /// <summary>
    /// An edit of the hierarchy that gives a map nobody can read is refused; new buckets join weight sets; overrides of a PG's mapping name
    /// only OSDs that exist, and upmaps as many as the pool has copies; pgp_num only grows.
    /// </summary>
    public const uint CheckedEdits = 2;

    /// <summary>
    /// An OSD that is marked out and in again has the weight that it had; one that is in keeps its own. The weight of a bucket is not set
    /// by itself.
    /// </summary>
    public const uint KeptWeights = 3;

    /// <summary>
    /// Each map names the one that it descends from, and states which pools were removed. The monitors' members are part of the state.
    /// Bans, mutes and the like last for spans of the cluster's own time, which no wall clock can make leap. Pools have
    /// intervals between scrubs.
    /// </summary>
    public const uint OneHistory = 4;

    /// <summary>
    /// The map names who may write a namespace, and those in the trash. No OSD comes up whose program would not mind that.
    /// </summary>
    public const uint NamespaceWriters = 5;

    /// <summary>The map has snapshots of namespaces. An OSD whose release would not preserve them can no longer come up.</summary>
    public const uint Snapshots = ProgramRules.Snapshots;

    /// <summary>
    /// The monitors keep a log of who had what done and of the cluster's health, and reports of crashes. Nothing that OSDs need to know.
    /// </summary>
    public const uint ClusterLog = ProgramRules.ClusterLog;

    /// <summary>
    /// Single OSDs have the flag noout, or are in maintenance. A pool says whether the autoscaler may give it more PGs, and a number that
    /// is given by hand switches that off. The central options of an OSD are removed with it.
    /// The map says which certificates count. Removing an OSD, a monitor or a client voids its certificates, and from then on no OSD
    /// comes up whose program would not mind that.
    /// </summary>
    public const uint Operations = ProgramRules.Operations;

    /// <summary>The newest version that this release can apply.</summary>
    public const uint Newest = ProgramRules.Newest;

    /// <summary>Describes in a few words what a version added, for messages to people.</summary>
    public static string Describe(uint version) => version switch
    {
        OneHistory => "a history that can't be taken for another, monitors that are changed by command, bans that no wall clock ends",
        NamespaceWriters => "volumes, which one process writes at a time, and their trash",
        Snapshots => "snapshots",
        ClusterLog => "the cluster's log",
        Operations => "hosts in maintenance, the PG autoscaler, keys that can be taken back",
        _ => $"what came with version {version}",
    };

    /// <summary>Chooses the version for the next entry. Every monitor must know it, or that monitor could not apply the entry.</summary>
    /// <param name="reached">The newest version in the log. The cluster can't go back from it.</param>
    /// <param name="known">The version that each monitor understands; 0 for one that has not been heard or has not said.</param>
    public static uint Agreed(uint reached, IEnumerable<uint> known) =>
        Math.Max(reached, known.Min(static k => k == 0 ? ProgramRules.Unannounced : k));

    /// <summary>
    /// Which version an entry is applied by. A new leader that has not applied all of the log yet may take it for older than it is, and
    /// write by older rules: its map would not descend from the one before, and nobody would ever follow it.
    /// </summary>
    internal static uint InForce(uint reached, uint written) => reached >= OneHistory ? Math.Max(reached, written) : written;
}
