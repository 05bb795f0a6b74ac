using Cairn.Monitor.State;
using Cairn.Monitor.State.Wire;

namespace Cairn.Fuzz.Inputs;

/// <summary>An entry of a monitor's log, with the states before and after it.</summary>
internal sealed record RecordedStep(MonitorState Before, LogEntry Entry, MonitorState After);

/// <summary>
/// The log that the monitors' tests have recorded. Its clusters have pools, volumes, snapshots, locks and secrets, so
/// it provides both populated states and valid commands for them.
/// </summary>
internal static class RecordedLog
{
    private static readonly Lazy<List<RecordedStep>> LazySteps = new(Replay);

    /// <summary>The steps of all clusters, one after the other. Each begins with a state that has a map.</summary>
    public static IReadOnlyList<RecordedStep> Steps => LazySteps.Value;

    /// <summary>Reads the position of a step, in two bytes.</summary>
    public static RecordedStep ReadStep(InputReader input) => Steps[input.ReadUInt16() % Steps.Count];

    private static List<RecordedStep> Replay()
    {
        using Stream log = typeof(RecordedLog).Assembly.GetManifestResourceStream("monitor.log")!;
        List<RecordedStep> steps = [];
        MonitorState state = MonitorState.Empty;
        while (log.Position < log.Length)
        {
            LogEntry entry = LogEntry.Parser.ParseDelimitedFrom(log);
            if (entry.Changes[0].Genesis is not null)
            {
                state = MonitorState.Empty.Apply(entry).State;
                continue;
            }

            MonitorState next = state.Apply(entry).State;
            steps.Add(new RecordedStep(state, entry, next));
            state = next;
        }

        return steps;
    }
}
