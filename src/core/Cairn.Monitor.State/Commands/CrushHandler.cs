using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using CrushException = Cairn.Crush.CrushException;
using CrushLocation = Cairn.Crush.CrushLocation;
using CrushTree = Cairn.Crush.CrushTree;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// Handles the commands that edit the CRUSH hierarchy. An invalid edit throws a <see cref="Crush.CrushException"/>,
/// which the caller converts into the command result.
/// </summary>
internal static class CrushHandler
{
    private const double MaxWeight = Crush.Text.CrushText.MaxDeviceWeight;

    public static ChangeResult Add(Draft draft, CrushAdd command) =>
        ValidateDevice(draft, command.Osd, command.Weight, command.Location.Count)
        ?? CrushEditApplier.Apply(draft, command.Force, $"added osd.{command.Osd} to the CRUSH map", editor =>
        {
            editor.SetDevice(command.Osd, FixedPoint.From(command.Weight), ReadLocation(command.Location));
            if (command.DeviceClass.Length > 0)
            {
                editor.Classes.Set(command.Osd, command.DeviceClass);
            }
        });

    public static ChangeResult CreateOrMove(Draft draft, CrushCreateOrMove command) =>
        ValidateDevice(draft, command.Osd, command.Weight, command.Location.Count)
        ?? CrushEditApplier.Apply(draft, command.Force, $"set the CRUSH location of osd.{command.Osd}", editor =>
            editor.CreateOrMoveDevice(command.Osd, FixedPoint.From(command.Weight), ReadLocation(command.Location))
        );

    public static ChangeResult Move(Draft draft, CrushMove command) =>
        CheckItemExists(draft, command.Item)
        ?? CrushEditApplier.Apply(draft, command.Force, $"moved {command.Item} in the CRUSH map", editor =>
        {
            CrushLocation[] location = ReadLocation(command.Location);
            editor.Move(command.Item, location);
            VerifyItemLocation(editor.ToMap().Tree, command.Item, location);
        });

    public static ChangeResult Link(Draft draft, CrushLink command) =>
        CheckItemExists(draft, command.Item)
        ?? CrushEditApplier.Apply(draft, command.Force, $"linked {command.Item} in the CRUSH map", editor =>
            editor.Link(command.Item, ReadLocation(command.Location))
        );

    public static ChangeResult Remove(Draft draft, CrushRemove command) =>
        CheckItemExists(draft, command.Item)
        ?? CrushEditApplier.Apply(
            draft,
            command.Force,
            $"removed {command.Item} from {(command.Ancestor.Length > 0 ? command.Ancestor : "the CRUSH map")}",
            editor =>
            {
                if (command.Ancestor.Length > 0)
                {
                    editor.UnlinkFromParent(command.Item, command.Ancestor);
                }
                else
                {
                    editor.Remove(command.Item);
                }
            }
        );

    public static ChangeResult Reweight(Draft draft, CrushReweight command) =>
        !IsValidWeight(command.Weight) ? CreateWeightError()
        : draft.Map.Crush.Tree.FindItem(command.Item) < 0
            ? ChangeResult.Refused(
                ErrorCode.InvalidArgument,
                $"cannot reweight '{command.Item}': it is a bucket, so its weight is the sum of its items' weights; "
                    + $"use 'cairn osd crush reweight-subtree {command.Item}' to reweight all of its OSDs"
            )
        : CheckItemExists(draft, command.Item)
            ?? CrushEditApplier.Apply(
                draft,
                command.Force,
                $"reweighted {command.Item} to {FormatWeight(command.Weight)}",
                editor => editor.Reweight(command.Item, FixedPoint.From(command.Weight))
            );

    public static ChangeResult ReweightSubtree(Draft draft, CrushReweightSubtree command) =>
        !IsValidWeight(command.Weight)
            ? CreateWeightError()
            : CheckItemExists(draft, command.Bucket)
                ?? CrushEditApplier.Apply(
                    draft,
                    command.Force,
                    $"reweighted the OSDs under {command.Bucket} to {FormatWeight(command.Weight)}",
                    editor => editor.ReweightSubtree(command.Bucket, FixedPoint.From(command.Weight))
                );

    public static ChangeResult ReweightAll(Draft draft, CrushReweightAll command) =>
        CrushEditApplier.Apply(draft, command.Force, "recalculated the weights of all buckets", editor =>
            editor.ReweightAll()
        );

    public static ChangeResult AddBucket(Draft draft, CrushAddBucket command) =>
        draft.Map.Crush.Tree.FindItem(command.Name) is not null
            ? ChangeResult.Exists($"'{command.Name}' already exists in the CRUSH map")
            : CrushEditApplier.Apply(draft, force: false, $"added bucket '{command.Name}'", editor =>
            {
                editor.AddBucket(command.Name, command.Type);
                if (command.Location.Count > 0)
                {
                    editor.Move(command.Name, ReadLocation(command.Location));
                }
            });

    public static ChangeResult RenameBucket(Draft draft, CrushRenameBucket command)
    {
        if (draft.Map.Crush.Tree.FindBucket(command.Bucket) is null)
        {
            // If the new name exists, the command was resent after a lost reply or repeated by a script, and nothing is
            // left to do.
            return draft.Map.Crush.Tree.FindBucket(command.NewName) is null
                ? ChangeResult.NotFound(ErrorCode.CrushItemNotFound, $"bucket '{command.Bucket}' does not exist")
                : ChangeResult.Ok($"the bucket has already been renamed to '{command.NewName}'");
        }

        if (draft.Map.Crush.Tree.IsShadow(draft.Map.Crush.Tree.FindItem(command.Bucket)!.Value))
        {
            return ChangeResult.Refused(
                ErrorCode.InvalidArgument,
                $"cannot rename '{command.Bucket}': it is a shadow bucket, named after its original bucket and device class"
            );
        }

        return CrushEditApplier.Apply(
            draft,
            force: false,
            $"renamed bucket '{command.Bucket}' to '{command.NewName}'",
            editor => editor.Rename(command.Bucket, command.NewName)
        );
    }

    public static ChangeResult SwapBuckets(Draft draft, CrushSwapBuckets command) =>
        CheckItemExists(draft, command.Source)
        ?? CheckItemExists(draft, command.Target)
        ?? CrushEditApplier.Apply(
            draft,
            command.Force,
            $"swapped buckets '{command.Source}' and '{command.Target}'",
            editor => editor.SwapBuckets(command.Source, command.Target)
        );

    // As in Ceph, the lowest existing bucket in the location determines where the item goes. If that bucket is not
    // where the command specifies, the item and its data would end up in the wrong location, so the move is refused.
    private static void VerifyItemLocation(CrushTree tree, string item, CrushLocation[] location)
    {
        int id = tree.FindItem(item)!.Value;
        foreach (
            CrushLocation level in location.Where(l =>
                tree.FindItem(l.Name) is not int bucket || !tree.IsInSubtree(bucket, id)
            )
        )
        {
            throw new CrushException(
                ErrorCode.CrushLocationInvalid,
                $"cannot move {item} to {level}: a bucket in the specified location already exists under a different parent; "
                    + "move that bucket first"
            );
        }
    }

    private static ChangeResult? ValidateDevice(Draft draft, int osd, double weight, int levels) =>
        draft.Map.GetOsd(new OsdId(osd)) is null
            ? ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{osd} does not exist")
        : !IsValidWeight(weight) ? CreateWeightError()
        : levels == 0
            ? ChangeResult.Invalid(
                ErrorCode.CrushLocationInvalid,
                "specify a CRUSH location, such as root=default host=a"
            )
        : null;

    private static ChangeResult? CheckItemExists(Draft draft, string item) =>
        draft.Map.Crush.Tree.FindItem(item) is null
            ? ChangeResult.NotFound(ErrorCode.CrushItemNotFound, $"'{item}' is not in the CRUSH map")
            : null;

    public static bool IsValidWeight(double weight) => weight is >= 0 and <= MaxWeight;

    /// <summary>Formats a weight as an administrator would type it.</summary>
    public static string FormatWeight(double weight) => weight.ToString("0.#####", CultureInfo.InvariantCulture);

    public static ChangeResult CreateWeightError() =>
        ChangeResult.Invalid($"CRUSH weight must be between 0 and {MaxWeight}");

    private static CrushLocation[] ReadLocation(IEnumerable<Maps.Commands.CrushLocation> location) =>
        [.. location.Select(l => new CrushLocation(l.Type, l.Name))];
}
