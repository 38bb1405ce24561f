/// <reference types="vitepress/client" />
/** VitePress's own theme with the reader's fonts, and the changes of style.css. */
import './style.css';

export { default } from 'vitepress/theme-without-fonts';
