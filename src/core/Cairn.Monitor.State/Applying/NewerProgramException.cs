namespace Cairn.Monitor.State.Applying;

/// <summary>The monitors' log uses rules that are newer than this program.</summary>
public sealed class NewerProgramException(uint found, uint known)
    : Exception(
        "the other monitors run a newer program, and the log has what this one can't apply "
        + $"(rules {found}, this program knows {known}): install the newer one here"), IHasErrorCode
{
    public ErrorCode Code => ErrorCode.UpgradeRequired;

    /// <exception cref="NewerProgramException">The rules are newer than the program.</exception>
    public static void ThrowIfNewer(uint found, uint known)
    {
        if (found > known)
        {
            throw new NewerProgramException(found, known);
        }
    }
}
