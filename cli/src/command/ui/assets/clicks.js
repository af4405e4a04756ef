// @ts-check
// Drops clicks that were not meant for the control under the pointer: the second click of a double
// click, and a click on a control that has only just moved there or changed its meaning.

/** The time in which a user cannot have reacted to a change. It exceeds a double click. */
export const REACTION_MS = 700;
/** How far the pointer may slip between the two clicks of a double click. */
const SLIP_PX = 8;

let pointer = { x: -1, y: -1 };
/**
 * Where, and until when, clicks are dropped.
 * @type {{x: number, y: number, control: Element | null, until: number} | null}
 */
let hold = null;

/** Starts dropping such clicks, and the repeats of a key that is held down on a button. */
export function guardClicks() {
  /** @param {PointerEvent} event */
  const track = ({ clientX: x, clientY: y }) => (pointer = { x, y });
  addEventListener('pointermove', track, true);
  addEventListener('pointerdown', track, true);
  addEventListener('click', onClick, true);
  addEventListener('keydown', (event) => {
    if (event.repeat && event.key === 'Enter' && controlOf(event.target)) event.preventDefault();
  }, true);
}

/**
 * Updates the page, and holds clicks if that puts another button under the pointer.
 * @param {() => void} update
 */
export function guarded(update) {
  const before = underPointer();
  const meaning = meaningOf(before);
  update();
  const after = underPointer();
  if (after?.matches('button') && (after !== before || meaningOf(after) !== meaning)) holdClicks();
}

/** @param {MouseEvent} event */
function onClick(event) {
  const control = controlOf(event.target);
  // A click from the keyboard has no position. The sidebar never moves, and changes no data.
  if (event.detail === 0 || !control || control.closest('aside')) return;
  if (isHeld(control) || (event.detail > 1 && control.matches('button'))) {
    event.preventDefault();
    event.stopPropagation();
  } else {
    holdClicks();
  }
}

function holdClicks() {
  hold = { ...pointer, control: underPointer(), until: performance.now() + REACTION_MS };
}

/** @param {Element} control */
function isHeld(control) {
  if (!hold || performance.now() >= hold.until) return false;
  return control === hold.control || Math.hypot(pointer.x - hold.x, pointer.y - hold.y) <= SLIP_PX;
}

const underPointer = () => controlOf(document.elementFromPoint(pointer.x, pointer.y));

/** @param {EventTarget | null} target */
const controlOf = (target) => (target instanceof Element ? target.closest('a, button') : null);

/** @param {Element | null} control */
const meaningOf = (control) => control?.getAttribute('aria-label') ?? control?.textContent;
