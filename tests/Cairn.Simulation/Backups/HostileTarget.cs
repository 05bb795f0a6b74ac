using Cairn.Backups;
using Cairn.Common;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Backups;

/// <summary>A backup target with faults. Each fault begins and ends at a random request of a round.</summary>
internal sealed class HostileTarget(SimCluster simCluster, SeededRandom random, BackupScenario scenario)
{
    private const double FaultShare = 0.25;
    private const int FirstRequestMax = 60;
    private const int ShortFaultRequestsMax = 30;
    private const int FreeFilesMax = 8;

    /// <summary>The numbers of the requests of this round to which each fault applies.</summary>
    private readonly Dictionary<TargetFault, (int First, int Last)> _faults = [];

    /// <summary>Whether each file that has been asked for is concealed in this round.</summary>
    private readonly Dictionary<string, bool> _concealed = [];

    private int _request;
    private double _failureShare;
    private double _concealedShare;
    private int _capacityFiles;

    /// <summary>What the target stores.</summary>
    public TargetFiles Stored { get; } = new();

    /// <summary>
    /// What it would store without the permanent faults. Only the product's own requests can damage a backup in here.
    /// </summary>
    public TargetFiles Written { get; } = new();

    public bool HasPermanentDamage { get; private set; }

    /// <summary>Counts the requests that have deleted or replaced a file, other than an inventory.</summary>
    public int Destructions { get; private set; }

    public void StartFaults()
    {
        _request = 0;
        _failureShare = random.Pick([0.02, 0.1, 0.5]);
        _concealedShare = random.Pick([0.1, 0.3, 0.7]);
        _capacityFiles = Stored.Paths.Count + (int)random.NextInRange(-FreeFilesMax, FreeFilesMax);
        foreach (TargetFault fault in random.PickSome(scenario.Faults, FaultShare))
        {
            int first = random.Pick([1, 1 + random.NextBelow(FirstRequestMax)]);
            int last = random.Pick([int.MaxValue, first + random.NextBelow(ShortFaultRequestsMax)]);
            _faults[fault] = (first, last);
            simCluster.Trace($"target: {fault} from request {first} to {last}");
        }
    }

    public void EndFaults()
    {
        _faults.Clear();
        _concealed.Clear();
    }

    /// <summary>Runs one request, which is a call of one of the four methods below.</summary>
    public T Execute<T>(Func<T> request)
    {
        _request++;
        CausePermanentDamage();
        FailSometimes("before");
        T result = request();
        FailSometimes("after");
        return result;
    }

    public byte[]? Read(string path) => IsHidden(path) ? null : Stored.Read(path);

    public List<string> List(string directory) => Stored.List(directory, path => !IsHidden(path) && !IsOmitted(path));

    public void Write(string path, byte[] content)
    {
        RequirePresent();
        if (IsActive(TargetFault.FillsUp) && Stored.Paths.Count >= _capacityFiles)
        {
            throw CreateFailure("the target is full");
        }

        if (Written.Contains(path) && Path.GetFileName(path) != BackupChain.InventoryFile)
        {
            Destructions++;
            simCluster.Coverage.Count(
                "done",
                path.StartsWith("data/", StringComparison.Ordinal) ? "repair of a pack" : "rewrite of a record"
            );
        }

        Stored.Write(path, content);
        Written.Write(path, content);
    }

    public void Delete(string path)
    {
        RequirePresent();
        if (Written.Contains(path))
        {
            Destructions++;
        }

        Stored.Delete(path);
        Written.Delete(path);
    }

    private bool IsActive(TargetFault fault) =>
        _faults.TryGetValue(fault, out var requests) && _request >= requests.First && _request <= requests.Last;

    /// <summary>
    /// Racing writers can replace the inventory with an outdated one. A backup is then safe only while the target shows
    /// its manifest or its marker; see "Missing and outdated files" in docs/backups.md.
    /// </summary>
    private bool IsExempt(string path) => scenario.HasRacingWriters && Path.GetFileName(path) == ChainState.Marker;

    private bool IsHidden(string path)
    {
        if (IsExempt(path))
        {
            return false;
        }

        return IsActive(TargetFault.Disappears) || (IsActive(TargetFault.HidesFiles) && IsConcealed(path));
    }

    private bool IsOmitted(string path) => IsActive(TargetFault.OmitsEntries) && !IsExempt(path) && IsConcealed(path);

    private bool IsConcealed(string path)
    {
        if (!_concealed.TryGetValue(path, out bool isConcealed))
        {
            isConcealed = random.NextBool(_concealedShare);
            _concealed[path] = isConcealed;
        }

        return isConcealed;
    }

    private void RequirePresent()
    {
        if (IsActive(TargetFault.Disappears))
        {
            throw CreateFailure("the target has disappeared");
        }
    }

    private void FailSometimes(string moment)
    {
        if (IsActive(TargetFault.FailsRequests) && random.NextBool(_failureShare))
        {
            throw CreateFailure($"the request has failed {moment} its effect");
        }
    }

    private static BackupException CreateFailure(string message) => new(ErrorCode.IoError, message);

    private void CausePermanentDamage()
    {
        foreach ((TargetFault fault, (int first, _)) in _faults)
        {
            if (first != _request)
            {
                continue;
            }

            simCluster.Coverage.Count("target", $"{fault}");
            if (fault >= TargetFault.LosesFile)
            {
                DamageSomeFile(fault);
            }
        }
    }

    private void DamageSomeFile(TargetFault fault)
    {
        string[] paths = [.. Stored.Paths.Where(path => !IsExempt(path))];
        if (paths.Length == 0)
        {
            return;
        }

        string path = random.Pick(paths);
        byte[] content = Stored.Read(path)!;
        simCluster.Trace($"target: {fault} {path}");
        HasPermanentDamage = true;
        if (fault == TargetFault.LosesFile)
        {
            Stored.Delete(path);
        }
        else if (fault == TargetFault.MisplacesFile)
        {
            string[] similar = [.. paths.Where(other => Path.GetExtension(other) == Path.GetExtension(path))];
            Stored.Write(path, Stored.Read(random.Pick(similar))!);
        }
        else if (content.Length > 0)
        {
            content[random.NextBelow(content.Length)] ^= (byte)(1 << random.NextBelow(8));
            Stored.Write(path, content);
        }
    }
}
