using System.Runtime.InteropServices;
using Cairn.Simulation;

// This is the entry point of scripts/soak sim.
SoakArguments? arguments = SoakArguments.Parse(args, out string error);
if (arguments is null)
{
    Console.Error.WriteLine(error);
    return 2;
}

var runner = new SoakRunner(arguments);
using PosixSignalRegistration interrupt = PosixSignalRegistration.Create(PosixSignal.SIGINT, Stop);
using PosixSignalRegistration terminate = PosixSignalRegistration.Create(PosixSignal.SIGTERM, Stop);

runner.Run();
runner.PrintSummary();
return runner.HasFailures ? 1 : 0;

// A signal does not end the process at once, so that the results so far are still printed.
void Stop(PosixSignalContext signal)
{
    runner.Stop();
    signal.Cancel = true;
}
