using System.Runtime.CompilerServices;
using Cairn.Common;

namespace Cairn.TestSupport;

/// <summary>
/// Makes a test process, and every daemon and command that it starts, overwrite the buffers that they release.
/// </summary>
internal static class BufferPoisoning
{
    [ModuleInitializer]
    public static void Enable()
    {
        BufferRelease.IsPoisoning = true;
        Environment.SetEnvironmentVariable(BufferRelease.PoisonVariable, "1");
    }
}
