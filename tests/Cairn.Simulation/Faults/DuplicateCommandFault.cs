using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Copies of clients' commands reach the log long after the originals, as if a monitor had hung while it forwarded
/// them. The monitors keep so few sessions meanwhile that many of these have been evicted.
/// </summary>
public sealed class DuplicateCommandFault(long meanGapUs, uint sessionsPerEntity) : RepeatedFault(meanGapUs)
{
    private readonly List<Change> _originals = [];
    private bool _isStarted;

    public override void Heal(SimCluster simCluster) => simCluster.Monitor.Limits.SessionsPerEntityMax = 0;

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        if (!_isStarted)
        {
            _isStarted = true;
            simCluster.Monitor.Limits.SessionsPerEntityMax = sessionsPerEntity;
            simCluster.Monitor.Committed += (change, _, _) => Remember(change);
        }

        if (_originals.Count > 0)
        {
            Change copy = random.Pick(_originals).Clone();
            simCluster.Monitor.Propose(copy, result => CountOutcome(simCluster, result));
        }
    }

    private static void CountOutcome(SimCluster simCluster, ChangeResult result)
    {
        bool isUnknown = result.Code == ErrorCode.OutcomeUnknown;
        simCluster.Coverage.Count("fault", isUnknown ? "forgotten command repeated" : "command repeated");
    }

    private void Remember(Change change)
    {
        if (change.Command?.Session is not null)
        {
            _originals.Add(change);
        }
    }
}
