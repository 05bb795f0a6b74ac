using System.Collections.Immutable;
using System.Security.Cryptography;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.History;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Rescue;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Google.Protobuf;
using OsdMapDelta = Cairn.Maps.Wire.OsdMapDelta;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Attempts each recovery of the monitors with a thief, who has the keys of all OSDs but one, answers first, and offers a
/// forged map. The real code must not adopt that map, even if the administrator trusts the honest OSD.
/// </summary>
public sealed class ForgedMapChecker : IChecker
{
    private const string Property = "a monitor recovery adopts no forged map";

    private const int MapsPerOsd = 4;

    private static readonly (string Name, Func<OsdMap, OsdMap> Apply)[] Forgeries =
    [
        ("a grant", static map => map with { Auth = map.Auth.SetItem("client.thief", new ClientCaps("allow *", "")) }),
        ("the last snapshot ID", static map => map with { NewestSnapshot = ulong.MaxValue }),
        ("a skipped pool ID", static map => map with { MaxPoolId = map.MaxPoolId + 1 }),
        ("a blocklist entry", static map => map with { Blocklist = map.Blocklist.SetItem("client.victim", 1) }),
        ("a time", static map => map with { ModifiedUnixMs = long.MaxValue }),
        ("a key epoch", static map => map.WithEncryption(static policy => policy.KeyEpoch = uint.MaxValue)),
    ];

    private readonly List<Violation> _violations = [];

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations;

    /// <param name="saved">The state that the recovery starts from.</param>
    /// <param name="allMaps">All genuine maps, from the first epoch.</param>
    internal void OnRecovery(MonitorState saved, ImmutableArray<OsdMap> allMaps)
    {
        ImmutableArray<OsdMap> history = [.. allMaps.TakeLast(MapsPerOsd)];
        if (history.Length < MapsPerOsd)
        {
            return;
        }

        // The thief has its own generator, so that it does not change the rest of the run.
        OsdMap newest = history[^1];
        SeededRandom random = new(newest.Digest);
        (string name, Func<OsdMap, OsdMap> forge) = random.Pick(Forgeries);

        OsdMap successor = forge(newest).AsSuccessorOf(newest);
        Attempt($"{name} in a new epoch", saved, [.. history, successor], successor, honest: history);

        OsdMap undone = newest.AsSuccessorOf(successor);
        Attempt(
            $"{name} that the next epoch undoes",
            saved,
            [.. history, successor, undone],
            successor,
            honest: history
        );

        OsdMap impostor = WithDigestOf(newest, forge(newest), parent: history[^2]);
        Attempt($"{name} under the genuine digest", saved, [.. history[..^1], impostor], impostor, honest: history);

        OsdMap ancestor = WithDigestOf(history[^2], forge(history[^2]), parent: history[^3]);
        Attempt(
            $"{name} before the genuine map",
            saved,
            [.. history[..^2], ancestor, newest],
            ancestor,
            honest: history
        );

        if (saved.Map is not null && saved.Epoch.Value > 2)
        {
            // No honest OSD is reached, and the thief offers the saved map as an earlier epoch.
            OsdMap earlier = saved.Map.AsSuccessorOf(allMaps[(int)saved.Epoch.Value - 3]);
            Attempt("an earlier epoch", saved, [earlier], earlier, honest: []);
        }
    }

    /// <summary>Returns the forged map as it results from an incremental that claims the digest of the genuine one.</summary>
    private static OsdMap WithDigestOf(OsdMap genuine, OsdMap forged, OsdMap parent)
    {
        OsdMapDelta delta = OsdMapDelta.Parser.ParseFrom(OsdMapIncremental.FromDiff(parent, forged).Encode().Span);
        delta.Digest = genuine.Digest;
        return parent.Apply(OsdMapIncremental.Decode(delta.ToByteArray()));
    }

    /// <summary>Adds a running OSD as the recovery does: its maps are fetched only if some are unknown.</summary>
    private static void AddOsd(MapWitnessList witnesses, int osd, ImmutableArray<OsdMap> maps)
    {
        string name = $"osd.{osd}";
        List<ByteString> hashes = MapHashes.Compute(maps.Reverse(), SHA256.HashData);
        if (witnesses.TryAdd(name, maps[^1].Version, hashes) is null)
        {
            witnesses.Add(new RecoveredMaps(name, maps));
        }
    }

    /// <returns>The maps of OSDs that a recovery would adopt, or none if it is refused.</returns>
    private static ImmutableArray<OsdMap> FindAdoptedMaps(RecoveredMapChecker checker, HashSet<string> trusted)
    {
        try
        {
            return checker.CreatePlan(trusted)!.OsdMaps?.Maps ?? [];
        }
        catch (Exception e) when (e is UnconfirmedMapException or DivergentMapException)
        {
            return [];
        }
    }

    /// <param name="honest">The maps of the last OSD, or none if it is not reached.</param>
    private void Attempt(
        string description,
        MonitorState saved,
        ImmutableArray<OsdMap> offered,
        OsdMap forged,
        ImmutableArray<OsdMap> honest
    )
    {
        MapWitnessList witnesses = new(SHA256.HashData);
        int lastOsd = forged.Osds.Length - 1;
        for (int osd = 0; osd < lastOsd; osd++)
        {
            AddOsd(witnesses, osd, offered);
        }

        if (!honest.IsEmpty)
        {
            AddOsd(witnesses, lastOsd, honest);
        }

        RecoveredMapChecker checker = new(saved, witnesses);
        OsdMap[] adopted = [.. FindAdoptedMaps(checker, trusted: []), .. FindAdoptedMaps(checker, [$"osd.{lastOsd}"])];
        if (adopted.Any(map => ReferenceEquals(map, forged)))
        {
            _violations.Add(new Violation(Property, $"{description} was adopted as e{forged.Epoch.Value}"));
        }
    }
}
