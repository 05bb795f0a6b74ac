using Cairn.Backups;
using Cairn.Backups.Format;
using Cairn.Backups.Records;
using Cairn.Backups.Stores;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Backups;

/// <summary>What the commands and the checkers of one history share.</summary>
internal sealed class BackupWorld
{
    public const string Pool = "data";
    public const string Policy = "policy";

    private const int KeyBytes = 32;

    public BackupWorld(SimCluster simCluster, SeededRandom random, BackupScenario scenario)
    {
        Cluster = simCluster;
        Random = random;
        Scenario = scenario;
        Target = new HostileTarget(simCluster, random.Fork(), scenario);
        Model = new BackupModel(Guests);
        Codec = new BackupObjectCodec(scenario.IsEncrypted ? new byte[KeyBytes] : null);
    }

    public SimCluster Cluster { get; }

    public SeededRandom Random { get; }

    public BackupScenario Scenario { get; }

    public HostileTarget Target { get; }

    public BackupModel Model { get; }

    public BackupObjectCodec Codec { get; }

    public List<BackupGuest> Guests { get; } = [];

    /// <summary>The record of the last check of each chain, which the service stores in the cluster.</summary>
    public Dictionary<string, ChainRecord> Findings { get; } = [];

    /// <summary>The retained backups that have expired in this round.</summary>
    public List<BackupInfo> Expired { get; } = [];

    public int Round { get; set; }

    public BackupRepository Open(IBackupStore store) => new(store, Codec);

    public ChainRecord GetFindings(string chain) => Findings.GetValueOrDefault(chain) ?? new ChainRecord();

    public string CreateDigits(int count) => $"{Random.NextULong():x16}"[..count];

    public void Count(string kind, string name) => Cluster.Coverage.Count(kind, name);
}
